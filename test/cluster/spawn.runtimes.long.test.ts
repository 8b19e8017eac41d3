import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { connect } from '../support/memcached-client.ts';

/** Runs `raftkv spawn` as a new user would, without a config file. */

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');

let folder: string;
const children = new Set<ChildProcess>();
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-spawn-'));
});
afterEach(async () => {
  await Promise.all([...children].map(stop));
  rmSync(folder, { recursive: true });
});

interface Serving {
  readonly child: ChildProcess;
  readonly messages: readonly string[];
  readonly nodes: readonly { readonly clientPort: number; readonly httpPort: number }[];
}

/** Resolves when the cluster serves, or at another `last` message. */
async function start(args: readonly string[] = [], last = /^the cluster is serving$/): Promise<Serving> {
  const child = spawn(process.execPath, [BIN, 'spawn', ...args], { cwd: folder, stdio: ['ignore', 'pipe', 'inherit'] });
  children.add(child);
  const messages: string[] = [];
  for await (const line of createInterface({ input: child.stdout })) {
    const { msg, nodes } = JSON.parse(line);
    messages.push(msg);
    if (!last.test(msg)) continue;
    child.stdout.resume();
    return { child, messages, nodes };
  }
  throw new Error(`the cluster did not start: ${messages.join('\n')}`);
}

async function stop(child: ChildProcess): Promise<unknown> {
  children.delete(child);
  const exited = once(child, 'exit');
  child.kill('SIGTERM');
  return (await exited)[0];
}

async function status(): Promise<unknown> {
  const child = spawn(process.execPath, [BIN, 'status'], { cwd: folder, stdio: 'ignore' });
  return (await once(child, 'exit'))[0];
}

describe('raftkv spawn in an empty directory', () => {
  it('starts a cluster that other commands and later runs can find', async () => {
    const first = await start();
    expect(first.messages[0]).toMatch(/^no cluster\.json here: created raftkv-data\/cluster\.json/);
    expect(readdirSync(folder)).toEqual(['raftkv-data']);
    expect(await status()).toBe(0);
    const writer = await connect(first.nodes[0]?.clientPort ?? 0);
    expect(await writer.set('kept', 'yes')).toBe('STORED');
    writer.destroy();
    expect(await (await fetch(`http://127.0.0.1:${first.nodes[1]?.httpPort}/items/kept`)).text()).toBe('yes');
    await stop(first.child);

    const second = await start();
    expect(second.messages[0]).toMatch(/^no cluster\.json here: using raftkv-data\/cluster\.json/);
    expect(second.nodes).toMatchObject(first.nodes.map(({ clientPort }) => ({ clientPort })));
    const reader = await connect(second.nodes[2]?.clientPort ?? 0);
    expect(await reader.get('kept')).toBe('yes');
    reader.destroy();
  });
});

it('says why it waits after the configuration is cut to one node, and both of its remedies work', async () => {
  const first = await start();
  await expect.poll(status).toBe(0);
  await stop(first.child);
  const file = join(folder, 'raftkv-data/cluster.json');
  const whole = readFileSync(file, 'utf8');
  const config = JSON.parse(whole);
  writeFileSync(file, JSON.stringify({ ...config, nodes: config.nodes.slice(0, 1) }));

  const waiting = await start([], /^waiting for a majority/);
  expect(waiting.messages.at(-1)).toMatch(
    /counts nodes 2 and 3, which the configuration does not list\. List them again/,
  );
  await stop(waiting.child);

  const [, args = ''] = /`raftkv spawn (.*)`/.exec(waiting.messages.at(-1) ?? '') ?? [];
  await stop((await start(args.split(' '))).child);
  writeFileSync(file, whole);
  expect((await start()).nodes).toHaveLength(3);
});
