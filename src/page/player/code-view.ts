import { type CodeReference, citationOf, functionNamed, type Rule, rules } from '../lesson/rules.ts';
import { createElement, requireElement, setText } from '../view/elements.ts';
import { createButton } from './button.ts';

/** The dialog that shows a rule beside the whole functions that implement it, and the buttons that open it. */

interface CodeView {
  readonly title: string;
  readonly citation: string;
  readonly text: string;
  readonly code: readonly CodeReference[];
}

const KEYWORDS = 'break|const|continue|else|export|false|for|function|if|let|new|null|of|return|this|throw|true|while';
/** A comment, a string or a keyword. The formatter starts every line of a block comment with `/*` or `*`. */
const TOKEN = new RegExp(`(^\\s*/?\\*.*|//.*|'[^']*'|\`[^\`]*\`|\\b(?:${KEYWORDS})\\b)`);

export function showCode({ title, citation, text, code }: CodeView): void {
  setText(requireElement('code-title'), title);
  setText(requireElement('code-citation'), citation);
  setText(requireElement('code-text'), text);
  requireElement('code-functions').replaceChildren(...code.map(renderFunction));
  const dialog = requireElement('code') as HTMLDialogElement;
  dialog.showModal();
  dialog.scrollTo(0, 0);
}

export const showRule = (rule: Rule): void => showCode({ ...rule, citation: citationOf(rule) });

export const isCodeShown = (): boolean => requireElement('code').hasAttribute('open');

/** A button for a function, which opens it beside the rules that it implements. */
export function renderFunctionButton(name: string): HTMLElement {
  const title = name.replace(/.*: /, '');
  const implemented = Object.values(rules).filter(({ code }) => code.some((each) => each.name === name));
  const text = implemented.map((rule) => `${rule.text} (${citationOf(rule)})`).join('\n\n');
  const open = (): void => showCode({ title, citation: '', text, code: [{ name, mark: '' }] });
  return createButton({ class: 'function' }, open, title);
}

/** The rule behind an answer, as it appears below the answer. */
export function renderRuleCard(rule: Rule): HTMLElement[] {
  return [
    createElement('h2', {}, rule.title),
    createElement('small', {}, citationOf(rule)),
    createElement('p', {}, rule.text),
    createButton({}, () => showRule(rule), 'Show the code'),
  ];
}

export function renderRuleList(): HTMLElement {
  const items = Object.values(rules).flatMap((rule) => [
    createElement(
      'dt',
      {},
      createButton({ class: 'plain' }, () => showRule(rule), rule.title),
    ),
    createElement('dd', {}, `${rule.text} `, createElement('small', {}, citationOf(rule))),
  ]);
  return createElement('dl', {}, ...items);
}

function renderFunction({ name, mark }: CodeReference): HTMLElement {
  const { path, firstLine, text } = functionNamed(name);
  const lines = text.split('\n');
  const markedAt = mark === '' ? -1 : lines.findIndex((line) => line.includes(mark) && !isComment(line));
  const rows = lines.map((line, i) =>
    createElement(i === markedAt ? 'mark' : 'span', { class: 'line', 'data-line': firstLine + i }, ...highlight(line)),
  );
  return createElement('figure', {}, createElement('figcaption', {}, path), createElement('pre', {}, ...rows));
}

const isComment = (text: string): boolean => /^\s*(\/?\*|\/\/)/.test(text);

function highlight(line: string): (Node | string)[] {
  return line.split(TOKEN).map((part, i) => {
    if (i % 2 === 0) return part;
    return createElement(
      'span',
      { class: isComment(part) ? 'comment' : /^\w/.test(part) ? 'keyword' : 'string' },
      part,
    );
  });
}
