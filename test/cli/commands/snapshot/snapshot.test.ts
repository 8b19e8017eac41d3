import { once } from 'node:events';
import fs, { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { snapshotInspectCommand } from '../../../../src/cli/commands/snapshot/inspect.ts';
import { snapshotSaveCommand } from '../../../../src/cli/commands/snapshot/save.ts';
import { createVoterConfiguration, encodeConfiguration } from '../../../../src/raft/state/configuration.ts';
import { fileDisk } from '../../../../src/storage/disk/disk.ts';
import { writeSnapshotFile } from '../../../../src/storage/snapshots/writer.ts';
import { untilDelivered } from '../../../support/loopback.ts';
import { platformHas } from '../../../support/platform.ts';

/** Tests `raftkv snapshot save` with unreliable connections and with standard output as the destination. */

const BYTES = 300_000;
let folder: string;
let config: string;
let backup: Buffer;
/** The captured standard output and standard error. */
let output: Buffer[];
let messages: string;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-save-'));
  config = join(folder, 'cluster.json');
  const source = join(folder, 'source');
  const configuration = encodeConfiguration(createVoterConfiguration([1], [], 'a'.repeat(32)), 0);
  const head = { index: 9, term: 1, logDigest: 0, clusterName: 'demo', configuration };
  await writeSnapshotFile(fileDisk, source, head, (write) => write(Buffer.alloc(BYTES, 'raftkv')));
  backup = readFileSync(source);
  output = [];
  messages = '';
  vi.spyOn(process.stdout, 'write').mockImplementation((bytes: string | Uint8Array, ...rest: unknown[]) => {
    output.push(Buffer.from(bytes as Uint8Array));
    for (const written of rest) if (typeof written === 'function') written();
    return true;
  });
  vi.spyOn(process.stderr, 'write').mockImplementation((text) => {
    messages += String(text);
    return true;
  });
});
afterEach(() => {
  vi.restoreAllMocks();
  rmSync(folder, { recursive: true });
});

/** Starts fake admin ports for nodes 1, 2, … */
async function nodes(...answers: RequestListener[]): Promise<void> {
  const ports: number[] = [];
  for (const answer of answers) {
    const server = createServer((request, response) =>
      request.url === '/status' ? response.end('{"cluster":"demo","nodeId":1}') : answer(request, response),
    ).listen(0, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    ports.push((server.address() as AddressInfo).port);
  }
  const listed = ports.map((adminPort, i) => ({
    id: i + 1,
    host: '127.0.0.1',
    clientPort: 1001 + i,
    peerPort: 2001 + i,
    adminPort,
  }));
  writeFileSync(config, JSON.stringify({ cluster: 'demo', nodes: listed }));
}

const whole: RequestListener = (_, response) => {
  response.end(backup);
};
const breaksOff: RequestListener = (_, response) => {
  response.writeHead(200, { 'content-length': backup.length });
  response.write(backup.subarray(0, 100_000), () => response.destroy());
};
const file = () => join(folder, 'saved');

describe('raftkv snapshot save', () => {
  it('reports how many bytes arrived before the connection broke, with a remedy', async () => {
    await nodes(breaksOff);
    await expect(snapshotSaveCommand(file(), { config, stale: false })).rejects.toMatchObject({
      code: 'PEER_UNREACHABLE',
      message: expect.stringMatching(/node 1 \(.*\): connection lost, after \d+ of \d+ bytes/),
      remedy: expect.stringMatching(/node's log.* run the command on a node's machine/),
    });
    expect(readdirSync(folder).sort()).toEqual(['cluster.json', 'source']);
  });

  it('waits for a live node, however long its snapshot takes', async () => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] });
    onTestFinished(() => void vi.useRealTimers());
    let liveChecks = 0;
    let send = () => {};
    await nodes((request, response) => {
      if (request.url === '/livez') {
        liveChecks++;
        response.end('{}');
      } else send = () => response.end(backup);
    });
    const saving = snapshotSaveCommand('-', { config, stale: false });
    for (let minutes = 0; minutes < 3; minutes++) {
      for (let checks = 0; checks < 60; checks++) {
        await vi.advanceTimersByTimeAsync(1_000);
        // Let the response arrive.
        for (let turns = 0; turns < 20; turns++) await untilDelivered();
      }
    }
    expect(liveChecks).toBeGreaterThan(0);
    send();
    await saving;
    expect(Buffer.concat(output).equals(backup)).toBe(true);
  });

  it('writes the backup to stdout and all messages to stderr', async () => {
    await nodes(whole);
    await snapshotSaveCommand('-', { config, stale: false });
    expect(Buffer.concat(output).equals(backup)).toBe(true);
    expect(messages).toContain(`from node 1, to standard output (${backup.length} bytes, verified)`);
  });

  it("never appends one node's backup to a partial backup from another", async () => {
    await nodes(breaksOff, whole);
    await expect(snapshotSaveCommand('-', { config, stale: false })).rejects.toMatchObject({
      code: 'PEER_UNREACHABLE',
      message: expect.stringContaining('download was interrupted'),
    });
    expect(Buffer.concat(output).equals(backup.subarray(0, Buffer.concat(output).length))).toBe(true);
  });

  it('reports corruption in a backup that it has already streamed', async () => {
    backup.writeUInt8(backup.readUInt8(200_000) ^ 1, 200_000);
    await nodes(whole);
    await expect(snapshotSaveCommand('-', { config, stale: false })).rejects.toMatchObject({
      code: 'SNAPSHOT_DAMAGED',
    });
  });

  it.runIf(platformHas('/dev/full'))('names the file when the disk is full', async () => {
    await nodes(whole);
    // Redirect the file to /dev/full.
    const opened = vi.spyOn(fs, 'open');
    opened.mockImplementation(((_path: string, ...rest: unknown[]) => {
      opened.mockRestore();
      return fs.open('/dev/full', 'w', rest.at(-1) as fs.NoParamCallback);
    }) as typeof fs.open);
    await expect(snapshotSaveCommand(file(), { config, stale: false })).rejects.toMatchObject({
      code: 'DISK_FULL',
      message: `the disk of ${file()} is full`,
    });
  });

  it('advises transferring a truncated backup again', async () => {
    writeFileSync(file(), backup.subarray(0, 200_000));
    await expect(snapshotInspectCommand(file(), { json: false })).rejects.toMatchObject({
      code: 'SNAPSHOT_DAMAGED',
      remedy: expect.stringMatching(/copied or downloaded, transfer it again/),
    });
  });

  it('reports corruption if a node sends something other than a backup', async () => {
    backup.fill('x');
    await nodes(whole);
    await expect(snapshotSaveCommand(file(), { config, stale: false })).rejects.toMatchObject({
      code: 'SNAPSHOT_DAMAGED',
    });
  });

  it('does not write a backup to a terminal', async () => {
    await nodes(whole);
    const { isTTY } = process.stdout;
    process.stdout.isTTY = true;
    onTestFinished(() => {
      process.stdout.isTTY = isTTY;
    });
    await expect(snapshotSaveCommand('-', { config, stale: false })).rejects.toThrow(
      'cannot write a binary backup to a terminal',
    );
    expect(output).toEqual([]);
  });
});
