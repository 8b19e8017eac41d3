import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, resolve } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { writeFile } from './framework-project.ts';
import { compileStrictly, writeBlock } from './strict-types.ts';
import { blocksOf, withEarlierDefinitions } from './trials/guide-code.ts';

const ROOT = resolve(import.meta.dirname, '../..');
const EXAMPLES = readdirSync(join(ROOT, 'examples')).filter((name) => name.endsWith('.js'));
const REFERENCE = readFileSync(join(ROOT, 'docs/reference/client-library.md'), 'utf8');
const PAGES = [
  '../README.md',
  'tutorial.md',
  ...readdirSync(join(ROOT, 'docs/guides')).map((name) => `guides/${name}`),
];
const INSTALLED = [
  '@types',
  'express',
  'express-rate-limit',
  'express-session',
  'keyv',
  'memcache-client',
  'unstorage',
];

/** recipe-failures.long.test.ts installs these, and compiles their recipes with their real types. */
const NOT_INSTALLED = [
  '@fastify/cookie',
  '@fastify/session',
  'fastify',
  '@nestjs/cache-manager',
  'cache-manager',
  'cacheable',
  'got',
];

/** What the reader supplies. Anything else must be imported or shown on the page that uses it. */
const DECLARATIONS = `
  ${NOT_INSTALLED.map((name) => `declare module '${name}';`).join('\n')}
  declare const app: import('express').Express;
  declare const keyv: import('keyv').Keyv;
  declare function authenticate(request: import('express').Request): Promise<string | null>;
  declare function translate(text: string, language: string): Promise<string>;
  declare function buildInvoice(customer: unknown): object;
  declare function buildReport(date: Date, stock: string | null): Promise<string>;
  declare function runExport(): Promise<void>;
  declare function runNextJob(leadership: import('raftkv').Fenced<RaftkvClient>): Promise<void>;
  declare function sendEmail(order: number, options: { idempotencyKey: string; signal?: AbortSignal }): Promise<void>;`;

/** The blocks for containers are fragments. test/kubernetes/application.ts adds these too. */
const POD_IMPORTS = "import { readFileSync } from 'node:fs';\nimport { connect } from 'raftkv';\n";

/** The module that the sessions guide leaves to its reader. */
const USERS = `
  export declare function findUserId(name: string): Promise<string | null>;
  export declare function checkPassword(id: string, password: string): Promise<boolean>;
  export declare function storePassword(id: string, password: string): Promise<void>;`;

function createProject(): string {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  writeFile(folder, 'package.json', '{ "type": "module" }');
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(ROOT, join(folder, 'node_modules/raftkv'));
  for (const name of INSTALLED) symlinkSync(join(ROOT, 'node_modules', name), join(folder, 'node_modules', name));
  return folder;
}

it('the examples, and the JavaScript of the README, the guides and the tutorial, compile under strict TypeScript', () => {
  const folder = createProject();
  for (const name of EXAMPLES) cpSync(join(ROOT, 'examples', name), join(folder, 'checked', name));
  writeFile(folder, 'checked/credentials/options.mjs', "export default { nodes: ['db-1'] };");
  writeFile(folder, 'checked/users.mts', USERS);
  writeFile(folder, 'checked/session-data.d.ts', blocksOf('sessions', /^\/\/ session-data/).join(''));
  for (const page of PAGES) {
    const text = readFileSync(join(ROOT, 'docs', page), 'utf8');
    for (const { 1: mark, 2: code = '', index } of text.matchAll(/^```js\b ?(.*)\n([\s\S]*?)^```$/gm)) {
      const earlier = text.slice(0, index);
      const name = `${basename(page, '.md')}-line-${earlier.split('\n').length}`;
      writeBlock(folder, name, mark === 'containers' ? POD_IMPORTS + code : withEarlierDefinitions(code, earlier));
    }
  }
  expect(readdirSync(join(folder, 'checked')).length).toBeGreaterThan(50);
  expect(compileStrictly(folder, DECLARATIONS)).toBe('');
});

it('updateJson has the signature that the reference prints, and its typed examples compile', () => {
  const folder = createProject();
  const [, signature] = /^store\.updateJson(<.*)$/m.exec(REFERENCE) ?? [];
  const [, examples] = /^### updateJson\n.*?^```ts\n(type User.*?)^```$/ms.exec(REFERENCE) ?? [];
  const typed = `${signature}`.replace('(key,', '(key: string,').replace(/\{[^}]*\}\?/, 'options?: UpdateOptions');
  const code = `
    import type { UpdateOptions } from 'raftkv';
    type Equal<A, B> = (<T>() => T extends A ? 1 : 2) extends <T>() => T extends B ? 1 : 2 ? true : false;
    const isReal: Equal<{ updateJson${typed} }['updateJson'], RaftkvClient['updateJson']> = true;
    ${examples}`;
  writeFile(folder, 'checked/signature.ts', code);
  expect(examples).toContain('null');
  expect(compileStrictly(folder)).toBe('');
});
