import { get, type IncomingMessage } from 'node:http';
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { LogExport } from '../../../src/replica/snapshots/log-export.ts';
import { openAdminPort } from '../../../src/server/admin/admin-port.ts';
import { decodeLogFrames, encodeLogFrame } from '../../../src/server/admin/log-frames.ts';
import { adminPortOptions } from '../../support/admin-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';

async function open(changes: Partial<LogExport> = {}, clock = systemClock) {
  const bounds = { clusterId: 'a'.repeat(32), firstIndex: 5, lastIndex: 6 };
  const logExport: LogExport = {
    bounds: () => bounds,
    read: async (index) => ({ entries: [Buffer.from(`entry ${index}`)], timeMs: index }),
    storedSnapshot: () => null,
    ...changes,
  };
  const warn = vi.fn();
  const replica = Object.assign(new FakeReplica(), { logExport });
  const admin = await openAdminPort({
    ...adminPortOptions(),
    clock,
    logger: { ...silentLogger, warn },
    getReplica: () => replica,
  });
  onTestFinished(() => admin.close());
  const request = (path: string) =>
    new Promise<IncomingMessage>((resolve, reject) => {
      const onResponse = (response: IncomingMessage) => resolve(response.on('error', () => {}));
      get({ host: '127.0.0.1', port: admin.port, path, agent: false }, onResponse).on('error', reject);
    });
  return { bounds, request, warn };
}

describe('/log', () => {
  it('streams entries as they are applied, and ends when the next one is compacted', async () => {
    const { bounds, request } = await open();
    const response = await request('/log?from=5');
    expect(response.headers['x-raftkv-cluster-id']).toBe(bounds.clusterId);
    const received: string[] = [];
    for await (const { entries, timeMs } of decodeLogFrames(response)) {
      if (entries.length > 0) received.push(`${entries}`);
      if (timeMs === 6) bounds.lastIndex = 7;
      if (timeMs === 7) Object.assign(bounds, { firstIndex: 20, lastIndex: 30 });
    }
    expect(received).toEqual(['entry 5', 'entry 6', 'entry 7']);
  });

  it.each([
    ['/log', 400],
    ['/log?from=0', 400],
    ['/log?from=1e3', 400],
    ['/log?from=9999999999999999', 400],
    ['/log?from=4', 410],
    ['/snapshot/stored', 204],
  ])('responds to %s with %i', async (path, status) => {
    expect((await (await open()).request(path)).statusCode).toBe(status);
  });

  it('aborts only the stream if the log cannot be read', async () => {
    const { request, warn } = await open({ read: () => Promise.reject(new Error('EIO')) });
    await expect(request('/log?from=5').then((response) => response.toArray())).rejects.toThrow();
    expect(warn).toHaveBeenCalledOnce();
    expect((await request('/livez')).statusCode).toBe(200);
  });

  it('limits its readers, and frees the slot of one that disconnects without waiting for a timer', async () => {
    const { request } = await open({}, { ...systemClock, after: () => () => {} });
    const streams = await Promise.all(Array.from({ length: 8 }, () => request('/log?from=7')));
    expect((await request('/log?from=7')).statusCode).toBe(429);
    streams[0]?.destroy();
    await vi.waitFor(async () => expect((await request('/log?from=7')).statusCode).toBe(200), 60_000);
  });
});

describe('log frames', () => {
  const frame = encodeLogFrame({ entries: [Buffer.from('ab'), Buffer.from('c')], timeMs: 2 });
  async function decodeByteByByte(bytes: Buffer) {
    async function* chunks() {
      for (const byte of bytes) yield Buffer.of(byte);
    }
    const frames = [];
    for await (const { entries, timeMs } of decodeLogFrames(chunks())) frames.push([`${entries}`, timeMs]);
    return frames;
  }

  it('have a fixed layout, because archivers and nodes of different versions exchange them', () => {
    expect(frame.toString('hex', 4)).toBe('030000000000000000000040616263');
  });

  it('are decoded from any chunks, without an incomplete last frame', async () => {
    expect(await decodeByteByByte(Buffer.concat([frame, frame.subarray(0, -1)]))).toEqual([['abc', 2]]);
  });

  it('are rejected if they are corrupt', async () => {
    await expect(decodeByteByByte(Buffer.from(frame).fill(0, 17))).rejects.toMatchObject({ code: 'FRAME_INVALID' });
  });
});
