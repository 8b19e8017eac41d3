import { execFile, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';

/**
 * Runs the examples of docs/reference/http-api.md against real nodes, in order. Each console block runs in one shell. A
 * command starts at `$ ` and continues until its quotes are closed; the lines below it are the expected output, in
 * which `…` matches any text within a line. A program must print what its comments say.
 */
const run = promisify(execFile);
const root = resolve(import.meta.dirname, '../..');
const text = readFileSync(join(root, 'docs/reference/http-api.md'), 'utf8');
/** `%header{…}` needs curl 7.84. */
const hasCurl = /^curl (7\.(8[4-9]|9)|[89]|\d\d)/.test(
  spawnSync('curl', ['--version'], { encoding: 'utf8' }).stdout ?? '',
);
if (!hasCurl) console.warn('skipped: no curl 7.84 or later on this machine');

interface Step {
  readonly command: string;
  readonly expected: string;
}

function stepsIn(fence: string): Step[] {
  return fence
    .split(/^\$ /m)
    .slice(1)
    .map((part) => {
      const lines = part.split('\n');
      let count = 1;
      while (lines.slice(0, count).join('\n').split("'").length % 2 === 0) count++;
      return { command: lines.slice(0, count).join('\n'), expected: lines.slice(count).join('\n') };
    });
}

const examples = [...text.matchAll(/^```console played\n([\s\S]*?)^```$/gm)].map(({ 1: fence = '', index }) => ({
  line: text.slice(0, index).split('\n').length,
  steps: stepsIn(fence),
}));

const programs = [...text.matchAll(/^```js played\n([\s\S]*?)^```$/gm)];

const withPorts = (code: string) =>
  code.replace(/1521([123])\b/g, (_, id: string) => `${cluster.node(Number(id)).httpPort}`);

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  cluster = await startCluster({ httpOrigins: [], inProcess: true });
});
afterAll(() => cluster?.stop());

describe('docs/reference/http-api.md', () => {
  it('has examples', () => expect(examples.length).toBeGreaterThan(4));

  for (const { line, steps } of examples) {
    it.skipIf(!hasCurl)(`has a correct example in line ${line}`, async () => {
      const script = steps.map(({ command }) => `${command}\nprintf '\\0'`).join('\n');
      const { stdout } = await run('bash', ['-c', withPorts(script)]);
      const outputs = stdout.replaceAll('\r', '').split('\0');
      for (const [i, { command, expected }] of steps.entries()) {
        const pattern = expected.trimEnd().split('…').map(escapeText).join('[^\\n]*');
        expect(outputs[i]?.trimEnd(), command).toMatch(new RegExp(`^${pattern}$`));
      }
    });
  }

  for (const [, code = ''] of programs) {
    it('has a working JavaScript example', async () => {
      const { stdout } = await run(process.execPath, ['--input-type=module', '--eval', withPorts(code)]);
      const printed = [...code.matchAll(/log\(.*\/\/ (.+)$/gm)].map(([, line]) => `${line}\n`);
      expect(stdout).toBe(printed.join(''));
    });
  }
});

function escapeText(part: string): string {
  return part.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&');
}
