/** Runs the code that a guide or an example shows, with what a trial gives it in place of its imports. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { transformSync } from 'esbuild';
import { ROOT } from './trial.ts';

export const textOf = (file: string) => readFileSync(join(ROOT, file), 'utf8');

/** Returns the code blocks of a guide that match the pattern. */
export function blocksOf(guide: string, pattern: RegExp): string[] {
  const blocks = [...textOf(`docs/guides/${guide}.md`).matchAll(/^```\w.*\n([\s\S]*?)^```$/gm)];
  return blocks.map(([, block = '']) => block).filter((block) => pattern.test(block));
}

/** Runs JavaScript or TypeScript with the variables of `scope`, and resolves to the expression `result`. */
export function evaluate(source: string, scope: object, result = '') {
  const body = source.replace(/^import .*$|^export /gm, '');
  const { code } = transformSync(`async function main() {\n${body}\nreturn ${result};\n}`, { loader: 'ts' });
  return new Function(...Object.keys(scope), `${code}\nreturn main();`)(...Object.values(scope));
}

const FUNCTION =
  /^(?:\/\*\*(?:(?!\*\/)[\s\S])*\*\/\n)?(?:(?:async )?function\*? (\w+)[\s\S]*?^}|const (\w+) = \(.*\) => .*;)$/gm;

/** Returns the source of each top-level function in a text, with its JSDoc, by name. */
export function functionsIn(text: string): Map<string, string> {
  return new Map([...text.matchAll(FUNCTION)].map(([source, name, constant = '']) => [name ?? constant, source]));
}

/** Returns one statement for each named import in a text, by name. */
function importsIn(text: string): [string, string][] {
  return [...text.matchAll(/^import \{ (.*) \} from (.*);$/gm)].flatMap(([, specifiers = '', from]) =>
    specifiers
      .split(', ')
      .map((each): [string, string] => [each.replace(/.* as /, ''), `import { ${each} } from ${from};`]),
  );
}

/** Completes a block with the imports and functions that it uses from `earlier`, the text above it on its page. */
export function withEarlierDefinitions(block: string, earlier: string): string {
  const code = [...earlier.matchAll(/^```js\b.*\n([\s\S]*?)^```$/gm)].map(([, each]) => each).join('\n');
  const available = new Map([...importsIn(code), ...functionsIn(code)]);
  for (const [name] of [...importsIn(block), ...functionsIn(block)]) available.delete(name);
  let completed = block;
  for (;;) {
    const used = [...available].find(([name]) =>
      new RegExp(`(?<![.\\w])${name}\\(|instanceof ${name}\\b`).test(completed),
    );
    if (used === undefined) return completed;
    available.delete(used[0]);
    completed = `${used[1]}\n${completed}`;
  }
}
