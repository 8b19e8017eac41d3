import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { moveSelection, topCommand } from '../../../../src/cli/commands/top/top.ts';
import { closedPort } from '../../../support/closed-port.ts';
import { viewAfter } from './views.ts';

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-top-'));
});
afterEach(() => {
  vi.restoreAllMocks();
  rmSync(folder, { recursive: true });
});

function configWith(adminPort: number): string {
  const file = join(folder, 'cluster.json');
  const node = { id: 1, host: '127.0.0.1', clientPort: 1, peerPort: 2, adminPort };
  writeFileSync(file, JSON.stringify({ cluster: 'demo', dataDir: folder, nodes: [node] }));
  return file;
}

describe('raftkv top', () => {
  it.each([
    { output: 'a pipe', isTTY: false, columns: undefined, term: 'xterm', once: false },
    { output: 'a dumb terminal', isTTY: true, columns: 200, term: 'dumb', once: false },
    { output: 'a terminal without a size, with --once', isTTY: true, columns: 0, term: 'xterm', once: true },
  ])('prints one table with rates to $output', async ({ isTTY, columns, term, once }) => {
    const { stdin, stdout } = process;
    const [input, output] = [{ isTTY: stdin.isTTY }, { isTTY: stdout.isTTY, columns: stdout.columns }];
    onTestFinished(() => {
      Object.assign(stdin, input);
      Object.assign(stdout, output);
      vi.unstubAllEnvs();
    });
    stdin.isTTY = true;
    Object.assign(stdout, { isTTY, columns });
    vi.stubEnv('TERM', term);
    const operations = { get: 0, set: 0, delete: 0, arithmetic: 0, touch: 0, flush: 0 };
    const views = [viewAfter(0), viewAfter(0.1), viewAfter(1, { 3: { operations: { ...operations, get: 77 } } })];
    const server = createServer(({ url }, response) => {
      if (url === '/status') return void response.end('{"cluster":"demo","nodeId":1}');
      response.writeHead(200, { 'content-type': 'text/event-stream' });
      response.write(views.map((view) => `event: cluster\ndata: ${JSON.stringify(view)}\n\n`).join(''));
    });
    await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
    let printed = '';
    vi.spyOn(process.stdout, 'write').mockImplementation((text) => {
      printed += text;
      return true;
    });
    await topCommand({ config: configWith((server.address() as AddressInfo).port), once });
    await new Promise((closed) => server.close(closed));
    expect(printed).toMatch(
      /^demo, seen by node 2: Node 1 is the leader\.\n.*\n\nnode .*\n.*\n.*\n {2}3 {3}follower .* 77 .*\n$/,
    );
  });

  it('fails if no node can be reached', async () => {
    await expect(topCommand({ config: configWith(closedPort()), once: true })).rejects.toMatchObject({
      code: 'PEER_UNREACHABLE',
      message: `no node can be reached:\n  node 1 (127.0.0.1:${closedPort()}): connection refused`,
    });
  });

  it('selects a node with the arrow keys', () => {
    const view = viewAfter(0);
    const keys = (selectedId: number, ...names: string[]) =>
      names.reduce<number | null>((at, name) => moveSelection(name, { view, selectedId: at }), selectedId);
    expect([keys(2, 'up'), keys(2, 'down', 'down'), keys(1, 'up'), keys(2, 'x')]).toEqual([1, 3, 1, 2]);
    expect(keys(9, 'down')).toBe(1);
  });
});
