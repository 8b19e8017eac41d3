import { execFile, spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify, stripVTControlCharacters } from 'node:util';
import { transformSync } from 'esbuild';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';
import { withEarlierDefinitions } from './trials/guide-code.ts';

/**
 * Runs the examples in README.md and docs/ whose fence is marked `console`, `js` or `memcached`, and `played`. Each
 * page gets a cluster and a working directory of its own, and its examples run in order. To run one page, pass its name
 * to `-t`.
 *
 * - A line that starts with `$ ` runs in a terminal. The lines below it are the expected output, ignoring numbers,
 *   digests and node roles. A command without expected output only has to succeed.
 * - In a memcached exchange, lines that start with `> ` are sent to node 1. The others must match the replies exactly.
 * - In JavaScript, a `// …` comment after an awaited or printed value is the expected value. An example that does not
 *   declare `store` is given a connected client. It can call what earlier blocks of its page import or define.
 *   `./jobs.js` is the one in `examples`.
 */

const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
const hasTerminal = ['script', 'nc'].every((program) => spawnSync(program, ['--version']).error === undefined);
if (!hasTerminal) console.warn("skipped: no script or nc on this machine (Debian's bsdutils and netcat-openbsd)");

interface Example {
  readonly line: number;
  readonly kind: string;
  readonly text: string;
}

function examplesOn(page: string): Example[] {
  const text = readFileSync(join(root, page), 'utf8');
  return [...text.matchAll(/^```(console|js|memcached) played\n([\s\S]*?)^```$/gm)].map(
    ({ 1: kind = '', 2: body = '', index }) => ({
      line: text.slice(0, index).split('\n').length,
      kind,
      text: kind === 'js' ? withEarlierDefinitions(body, text.slice(0, index)) : body,
    }),
  );
}

const docs = readdirSync(join(root, 'docs'), { recursive: true, encoding: 'utf8' }).map((path) => `docs/${path}`);
/** The examples of the HTTP reference have a format of their own, and http.gate.test.ts runs them. */
const HTTP_REFERENCE = /\/http(-api)?\.md$/;
const pages = ['README.md', ...docs.sort()].filter(
  (path) => path.endsWith('.md') && !HTTP_REFERENCE.test(path) && examplesOn(path).length > 0,
);

/** The cluster and the working directory of the page that is being tested. */
let cluster: Cluster;
let folder: string;
showLogOfFailure(() => cluster);

it('finds examples in the README and in the manual', () => {
  expect(pages).toContain('README.md');
  expect(pages.length).toBeGreaterThan(1);
});

for (const page of pages) {
  describe(page, () => {
    beforeAll(async () => {
      folder = mkdtempSync(join(tmpdir(), 'raftkv-examples-'));
      writeFileSync(join(folder, 'cat.jpg'), Buffer.from([0xff, 0xd8, 0, 10, 13]));
      cluster = await startCluster({ inProcess: true, httpOrigins: [], settings: { cluster: 'demo' } });
    });
    afterAll(async () => {
      await cluster?.stop();
      rmSync(folder, { recursive: true, force: true });
    });

    for (const { line, kind, text } of examplesOn(page)) {
      // The CAS values in an exchange depend on the terminal commands before it.
      const isRunnable = kind === 'js' || hasTerminal;
      it.skipIf(!isRunnable)(`the example at line ${line} works as shown`, async () => {
        if (kind === 'js') await runProgram(withPorts(text));
        else if (kind === 'memcached') await exchange(text);
        else for (const { command, shown } of commandsIn(text)) await type(withPorts(command), shown);
      });
    }
  });
}

/** Redirects the example addresses and default ports of nodes 1 to 3 to the test cluster. */
function withPorts(text: string): string {
  const portOf = (prefix: string, id: string) => {
    const { clientPort, adminPort, httpPort } = cluster.node(Number(id));
    return `${{ 11: clientPort, 13: adminPort, 15: httpPort }[prefix]}`;
  };
  return text.replace(/10\.0\.0\.([123]):(1[135])211|\b(1[135])21([123])\b/g, (_, host, hostPrefix, prefix, id) =>
    host === undefined ? portOf(prefix, id) : `127.0.0.1:${portOf(hostPrefix, host)}`,
  );
}

function commandsIn(text: string): { readonly command: string; readonly shown: string }[] {
  const parts = text.split(/^\$ /m).slice(1);
  return parts.map((part) => {
    const end = part.indexOf('\n');
    return { command: part.slice(0, end), shown: part.slice(end + 1) };
  });
}

async function type(command: string, shown: string): Promise<void> {
  const file = join(folder, 'command.sh');
  const program = `"${process.execPath}" "${join(root, 'bin/raftkv.js')}"`;
  writeFileSync(file, `raftkv() { ${program} "$@"; }\n${command.replaceAll('npx raftkv', 'raftkv')}\n`);
  const env = { ...process.env, RAFTKV_CONFIG: cluster.file, COLUMNS: '200' };
  const { stdout } = await run('script', ['-qec', `bash ${file}`, '/dev/null'], { cwd: folder, env });
  if (shown !== '') expect(shapeOf(stdout), command).toBe(shapeOf(shown));
}

async function exchange(text: string): Promise<void> {
  const lines = text.trimEnd().split('\n');
  const isTyped = (line: string) => line.startsWith('> ');
  const client = await cluster.connect(1);
  for (const line of lines.filter(isTyped)) client.send(`${line.slice(2)}\r\n`);
  client.end();
  expect((await client.rest()).trimEnd().split('\r\n')).toEqual(lines.filter((line) => !isTyped(line)));
}

/** Returns the final terminal output without its variable parts. A line may be overwritten several times. */
function shapeOf(output: string): string {
  const lines = stripVTControlCharacters(output).replace(/\r+\n/g, '\n').trimEnd().split('\n');
  const varying = /\b[0-9a-f]{12,}(-dirty)?\b|\d+(\.\d+)?|\b(leader|follower)\b/g;
  const last = lines.map((line) => line.slice(line.lastIndexOf('\r') + 1));
  return last.map((line) => line.replace(varying, '').replace(/[ ()]+/g, ' ')).join('\n');
}

async function runProgram(text: string): Promise<void> {
  const addresses = JSON.stringify(cluster.addresses);
  const surroundings = `const store = (await import('raftkv')).connect({ nodes: ${addresses} });`;
  const checked = text
    .replace("from './jobs.js'", "from './examples/jobs.js'")
    .replace(/^await (.+); \/\/ (.+)$/gm, 'assert.deepEqual(await $1, $2);')
    .replace(/^console\.log\((.+)\); \/\/ (.+)$/gm, "assert.equal($1, '$2');");
  const own = /\bconst store\b/.test(text);
  const code = `import assert from 'node:assert/strict';${own ? '' : surroundings}\n${checked}\n${own ? '' : 'store.close();'}`;
  // `await using` is newer than the oldest Node.js that raftkv supports.
  const { code: compiled } = transformSync(code, { format: 'esm', target: 'node20' });
  await run(process.execPath, ['--input-type=module', '--eval', compiled], { cwd: root });
}
