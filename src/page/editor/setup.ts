import { HighlightStyle, LRLanguage, syntaxHighlighting } from '@codemirror/language';
import type { Extension } from '@codemirror/state';
import { EditorView, highlightSpecialChars, lineNumbers } from '@codemirror/view';
import { tags } from '@lezer/highlight';
import { parser } from '@lezer/json';
import { HIDDEN } from '../store/bytes.ts';
import { REPLACEABLE } from './place.ts';

/** What the editor and the view of a difference have in common. Their colors are the variables of `data.css`. */

const tint = (color: string, percent: number) => `color-mix(in srgb, var(--${color}) ${percent}%, transparent)`;

const THEME = EditorView.theme({
  '&': { flex: '1', minWidth: '0' },
  '&.cm-focused': { outline: 'none' },
  '.cm-scroller': { font: 'inherit', overflow: 'auto' },
  '& .cm-content': { padding: '0.5em 0', caretColor: 'var(--ink)' },
  '.cm-line, .cm-deletedChunk': { padding: '0 0.75em' },
  '& .cm-gutters': { color: 'var(--soft)', background: 'var(--paper)', borderColor: 'var(--rule)' },
  '.cm-lineNumbers .cm-gutterElement': { minWidth: '2.75em', padding: '0 0.6em' },
  '& .cm-panels': { color: 'var(--ink)', background: 'var(--paper)', borderColor: 'var(--rule)' },
  '.cm-find': { display: 'flex', gap: '0.4em', padding: '0.3em' },
  '.cm-find > *': {
    padding: '0.15em 0.6em',
    border: '1px solid var(--edge)',
    borderRadius: '0.25rem',
    font: 'inherit',
    color: 'inherit',
    background: 'none',
  },
  '.cm-find input': { flex: '1', minWidth: '0', background: 'var(--field)' },
  '.cm-find button': { fontSize: '0.8125rem' },
  '.cm-find :focus-visible': { outline: '2px solid var(--reads)', outlineOffset: '-2px' },
  '& .cm-specialChar': { color: 'var(--alarm)' },
  '.cm-errorLine': { background: tint('alarm', 12), boxShadow: 'inset 2px 0 var(--alarm)' },
  '&.cm-merge-b .cm-deletedChunk': { background: tint('alarm', 10) },
  '&.cm-merge-b .cm-deletedChunk .cm-deletedText': { background: tint('alarm', 22), textDecoration: 'line-through' },
  '&.cm-merge-b .cm-changedLine': { background: tint('added', 10) },
  '&.cm-merge-b .cm-changedText': { background: tint('added', 22) },
  '& .cm-collapsedLines': { padding: '0 0.75em', color: 'var(--soft)', background: 'var(--paper)' },
  '.cm-collapsedLines:before, .cm-collapsedLines:after': { display: 'none' },
});

export const JSON_SYNTAX: Extension = [
  LRLanguage.define({ parser }),
  syntaxHighlighting(
    HighlightStyle.define([
      { tag: tags.propertyName, color: 'var(--reads)' },
      { tag: tags.string, color: 'var(--added)' },
      { tag: [tags.number, tags.bool, tags.null], color: 'var(--writes)' },
    ]),
  ),
];

/** Outside a shadow root, CodeMirror would add a `<style>` element, which the content security policy blocks. */
export function mountView(host: HTMLElement, label: string, extensions: Extension): EditorView {
  const root = host.attachShadow({ mode: 'open' });
  const common = [
    THEME,
    REPLACEABLE,
    lineNumbers(),
    highlightSpecialChars({ addSpecialChars: HIDDEN }),
    EditorView.lineWrapping,
    EditorView.contentAttributes.of({ 'aria-label': label }),
  ];
  return new EditorView({ root, parent: root, extensions: [common, extensions] });
}
