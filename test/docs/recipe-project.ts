/** Installs and runs the recipes of the guides on caching and sessions, as a user would in an empty project. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, type TestContext } from 'vitest';
import { reservePorts } from '../../src/library/ports.ts';
import type { Cluster } from '../support/cluster.ts';
import { installPackages, USES_LATEST_PACKAGES } from '../support/install-packages.ts';
import { writeFile } from './framework-project.ts';
import { parsePackage, pinnedVersionOf } from './install-lines.ts';

const ROOT = resolve(import.meta.dirname, '../..');

/** Expires only if something hangs, however busy the machine is. */
export const PATIENCE_MS = 120_000;
/** The `timeoutMs` for calls that must fail. On a busy machine, it can also fail others, so poll for their success. */
export const OUTAGE_TIMEOUT_MS = 300;
/** Exceeds the default limit of an item. */
export const TOO_LARGE = "'x'.repeat(2 ** 20)";

export const readGuide = (name: string) => readFileSync(join(ROOT, `docs/guides/${name}.md`), 'utf8');
export const CACHING_GUIDE = readGuide('caching-and-rate-limiting');

export function findIn(text: string, pattern: RegExp): string {
  return pattern.exec(text)?.[1] ?? expect.fail(`the guide has no match for ${pattern}`);
}

/** The statement with which a guide tells the reader to close the client. */
export const shutdownOf = (guide: string) => findIn(guide, /stop your server and then `(.*?)`/);

/**
 * Returns the first JavaScript block under a heading, and the packages of its install command, if it has one. Changes
 * only the recipe's TTL or window, which must not end on a slow machine. If the recipe takes its `keyv` from another
 * section, the code starts with that setup.
 */
export function readRecipe(heading: string, guide = CACHING_GUIDE): { packages: string[]; code: string } {
  const section = guide.split(/^#+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const code = findIn(section, /^```js.*\n([\s\S]*?)^```$/m).replaceAll('60_000', '3_600_000');
  const setupHeading = /^Create `keyv` as for \[(.*?)\]/m.exec(section)?.[1];
  const setup = setupHeading
    ? findIn(readRecipe(setupHeading, guide).code, /^([\s\S]*?)^(?:const cache =|await )/m)
    : '';
  return { packages: /^npm install (.*)$/m.exec(section)?.[1]?.split(' ') ?? [], code: setup + code };
}

export const SESSIONS_SERVER = readRecipe('Express', readGuide('sessions')).code;

export async function createProject(packages: readonly string[], skip: TestContext['skip']): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const versions = USES_LATEST_PACKAGES ? packages : packages.map((text) => pinnedVersionOf(text) ?? text);
  skip(!(await installPackages(folder, versions, { type: 'module' })), `npm cannot install ${packages[0]} here`);
  for (const name of ['package.json', 'dist'])
    cpSync(join(ROOT, name), join(folder, 'node_modules/raftkv', name), { recursive: true });
  return folder;
}

export function installedVersion(folder: string, name: string): string {
  return JSON.parse(readFileSync(join(folder, 'node_modules', name, 'package.json'), 'utf8')).version;
}

export async function duringOutage(cluster: Cluster, work: () => Promise<unknown>): Promise<void> {
  await Promise.all([cluster.kill(2), cluster.kill(3)]);
  try {
    await work();
  } finally {
    await cluster.heal();
  }
}

/** Inherits no variables, because some frameworks do not handle signals if `CI` or `TEST` is set. */
function startProcess(folder: string, file: string, env: NodeJS.ProcessEnv = {}, hasChannel = false) {
  const child = spawn(process.execPath, [file], {
    cwd: folder,
    env: { NO_COLOR: '1', ...env },
    stdio: ['ignore', 'pipe', 'pipe', hasChannel ? 'ipc' : 'ignore'],
  });
  let output = '';
  for (const stream of [child.stdout, child.stderr])
    stream?.on('data', (text) => {
      output += text;
    });
  const exited = once(child, 'exit');
  onTestFinished(async () => {
    child.kill('SIGKILL');
    await exited;
  });
  return {
    child,
    exited,
    output: () => output,
    expectLogged: (pattern: RegExp) => expect.poll(() => output).toMatch(pattern),
    async expectExitAfterSigterm() {
      child.kill('SIGTERM');
      await expect.poll(() => child.signalCode ?? child.exitCode, { message: 'the exit code' }).not.toBeNull();
      expect(child.signalCode ?? child.exitCode, output).toBe(0);
    },
  };
}

export interface Application {
  /** If it does not declare `store`, it is given a client. */
  readonly code: string;
  /** Runs on SIGTERM. Nothing calls `process.exit`, so whatever stays open keeps the process alive. */
  readonly shutdown: string;
}

/** `error` is the code of an error, or else its text. */
type Outcome = { readonly value?: unknown; readonly error?: string };

/** Starts an application, whose `evaluate` awaits an expression in the scope of its code, one at a time. */
export async function startApplication(folder: string, { code, shutdown }: Application, clientOptions: object) {
  const client = `connect(${JSON.stringify(clientOptions)})`;
  const connected = code.includes('const store')
    ? code.replace(/connect\('raftkv:.*?'\)/, client)
    : `import { connect } from 'raftkv';\nconst store = ${client};\n${code}`;
  writeFile(
    folder,
    'main.js',
    `${connected}
    process.on('message', async (expression) => {
      try {
        process.send({ value: await eval(expression) });
      } catch (error) {
        process.send({ error: error.code ?? String(error) });
      }
    });
    process.once('SIGTERM', async () => {
      process.disconnect();
      ${shutdown};
    });
    process.send({});`,
  );
  const started = startProcess(folder, 'main.js', { PORT: '0', SESSION_SECRET: 'x'.repeat(32) }, true);
  const nextMessage = async (): Promise<Outcome> => {
    const [message] = await Promise.race([once(started.child, 'message'), started.exited.then(() => [])]);
    return message ?? expect.fail(`the application has exited: ${started.output()}`);
  };
  await nextMessage();
  const evaluate = (expression: string) => {
    started.child.send(expression);
    return nextMessage();
  };
  return { ...started, evaluate };
}

/** Uses a new connection, because the server may be closing an idle one. With `form`, the request is a POST. */
export async function send(port: unknown, path: string, cookie = '', form?: Record<string, string>) {
  // A secure cookie is set only over HTTPS.
  const headers = { connection: 'close', cookie, 'x-forwarded-proto': 'https' };
  const post = form && { method: 'POST', body: new URLSearchParams(form) };
  const response = await fetch(`http://127.0.0.1:${port}${path}`, { headers, redirect: 'manual', ...post });
  return { status: response.status, text: await response.text(), cookie: response.headers.get('set-cookie') ?? '' };
}

/** Builds and starts the guide's Nitro server with these routes and client options, which replace the guide's `nodes`. */
export async function startNitro(folder: string, major: 2 | 3, routes: Record<string, string>, clientOptions: object) {
  const files = [...CACHING_GUIDE.matchAll(/^```ts\n\/\/ (.*)\n([\s\S]*?)^```$/gm)];
  for (const [, name = '', code = ''] of files) {
    const text = code.replace(/nodes: \[.*\]/, `...${JSON.stringify(clientOptions)}`);
    if (major === 3) writeFile(folder, name, text);
    else if (name === 'nitro.config.ts')
      writeFile(folder, name, text.replace('kv:', 'storage:').replace(/serverDir: .*/, ''));
  }
  const imports =
    major === 3
      ? "import { defineHandler } from 'nitro';\nimport { useKV } from 'nitro/kv';"
      : 'const [defineHandler, useKV] = [defineEventHandler, useStorage];';
  for (const [name, body] of Object.entries(routes))
    writeFile(
      folder,
      `routes/${name}.js`,
      `${imports}\nexport default defineHandler(async () => { const data = useKV('data'); ${body} });`,
    );
  // With `CI`, Nitro 3 fails instead of installing a missing package in a version that is not pinned.
  const env = { PATH: process.env['PATH'], HOME: folder, CI: '1' };
  await promisify(execFile)(process.execPath, ['node_modules/.bin/nitro', 'build'], { cwd: folder, env });
  const { ports, release } = await reservePorts(1);
  onTestFinished(release);
  const server = startProcess(folder, '.output/server/index.mjs', { HOST: '127.0.0.1', PORT: `${ports[0]}` });
  await server.expectLogged(/Listening on/);
  return { ...server, send: (path: string) => send(ports[0], path) };
}

/** Returns what a reader has after both install lines of the section, starting with Nitro. */
export function nitroPackages(major: 2 | 3): string[] {
  const own = findIn(CACHING_GUIDE, new RegExp(`Nitro ${major} \\(\`npm install (.*?)\``)).split(' ');
  const names = own.map((text) => parsePackage(text).name);
  const earlier = readRecipe('unstorage and Nitro').packages;
  return [...own, ...earlier.filter((text) => !names.includes(parsePackage(text).name))];
}
