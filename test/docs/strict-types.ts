/** Compiles the manual's JavaScript as a strict TypeScript project would. */
import { spawnSync } from 'node:child_process';
import { join, resolve } from 'node:path';
import { writeFile } from './framework-project.ts';

const MODULES = resolve(import.meta.dirname, '../../node_modules');

/** What the text around a code block provides: the client, and the reader's own application. */
const SURROUNDINGS = `
  type RaftkvClient = import('raftkv').RaftkvClient;
  declare const store: RaftkvClient, signal: AbortSignal, nodes: string[];
  declare const database: Record<'loadPrice' | 'loadUser' | 'renameUser', (...args: unknown[]) => Promise<object>>;`;

/**
 * Writes a block as JavaScript, and as TypeScript too, unless it needs JSDoc, which TypeScript files ignore.
 * @param name the file's name without its extension
 */
export function writeBlock(folder: string, name: string, code: string): void {
  writeFile(folder, `checked/${name}.js`, code);
  if (!/\/\*\*[^/]*@(param|type)\b/.test(code)) writeFile(folder, `checked/${name}-pasted.ts`, code);
}

/** Returns the compiler's errors for the files in the project's `checked` folder. */
export function compileStrictly(folder: string, declarations = ''): string {
  const compilerOptions = {
    strict: true,
    checkJs: true,
    noEmit: true,
    skipLibCheck: true,
    target: 'esnext',
    module: 'nodenext',
    moduleDetection: 'force',
    types: ['node'],
    typeRoots: [join(MODULES, '@types')],
  };
  writeFile(folder, 'checked/surroundings.d.ts', `${SURROUNDINGS}\n${declarations}`);
  writeFile(folder, 'tsconfig.json', JSON.stringify({ compilerOptions, include: ['checked'] }));
  const { status, stdout, stderr } = spawnSync(join(MODULES, '.bin/tsc'), { cwd: folder, encoding: 'utf8' });
  return status === 0 ? '' : `tsc failed:\n${stdout}${stderr}`;
}
