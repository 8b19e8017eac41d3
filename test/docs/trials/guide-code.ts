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
