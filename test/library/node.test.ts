import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { systemClock } from '../../src/base/clock.ts';
import { RaftkvError } from '../../src/base/errors.ts';
import type { ClusterConfig } from '../../src/config/cluster-config.ts';
import { connect, startNode } from '../../src/library/main.ts';
import { embedNode } from '../../src/library/node.ts';
import { reservePorts } from '../../src/library/ports.ts';
import type { NodeContext, RunNode } from '../../src/node/types.ts';
import { createManualClock } from '../support/manual-clock.ts';

/** A single-node configuration with a short election timeout. Its data directory is removed after the test. */
async function newConfig(): Promise<ClusterConfig & { readonly dataDir: string }> {
  const { ports, release } = await reservePorts(3);
  const dataDir = mkdtempSync(join(tmpdir(), 'raftkv-test-'));
  onTestFinished(() => {
    rmSync(dataDir, { recursive: true, force: true });
    release();
  });
  const [clientPort = 0, peerPort = 0, adminPort = 0] = ports;
  const nodes = [{ id: 1, host: '127.0.0.1', clientPort, peerPort, adminPort }];
  return { cluster: 'test', dataDir, nodes, electionTimeoutMs: 100, heartbeatIntervalMs: 20, walSegmentBytes: 2 ** 25 };
}

/** Process events that `raftkv node` handles and an embedded node must not. */
const processListeners = () =>
  ['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGQUIT', 'uncaughtException', 'unhandledRejection', 'exit'].map((event) =>
    process.listenerCount(event),
  );

describe('an embedded node', () => {
  it('serves requests, installs no process listeners, and can be restarted after close', async () => {
    const config = await newConfig();
    const listeners = processListeners();
    const node = await startNode({ id: 1, config });
    await node.serving;
    expect(node.leader).toBe(1);
    const store = connect({ nodes: [`127.0.0.1:${config.nodes[0]?.clientPort}`] });
    await store.set('a', 'x');
    expect(processListeners()).toEqual(listeners);
    await node.close();
    await node.ended;

    const file = join(config.dataDir, 'cluster.json');
    writeFileSync(file, JSON.stringify(config));
    const again = await startNode({ id: 1, config: file });
    expect(await store.get('a')).toBe('x');
    store.close();
    await again.close();
  });

  it('closes as a signal handler', async () => {
    const node = await startNode({ id: 1, config: await newConfig() });
    await Reflect.apply(node.close, undefined, ['SIGTERM', 15]);
    await expect(node.ended).resolves.toBeUndefined();
  });

  it('accepts a transaction as the first request of a new cluster', { tags: 'long' }, async () => {
    const config = await newConfig();
    const node = await startNode({ id: 1, config: { ...config, electionTimeoutMs: 1_000, heartbeatIntervalMs: 200 } });
    onTestFinished(() => node.close());
    const store = connect({ nodes: [`127.0.0.1:${config.nodes[0]?.clientPort}`] });
    onTestFinished(() => store.close());
    await store.transact(async (transaction) => {
      transaction.set('a', '1');
      transaction.set('b', '2');
    });
    expect(await store.get('b')).toBe('2');
  });

  it('reports a fatal error and releases its ports without exiting the process', async () => {
    const config = await newConfig();
    const logged: string[] = [];
    const record = (_: object, message: string) => void logged.push(message);
    const node = await startNode({
      id: 1,
      config,
      logger: { debug() {}, info() {}, warn: record, error: record },
    });
    await node.serving;
    // As if another process had taken the data directory.
    writeFileSync(join(config.dataDir, 'node-1', 'LOCK', '0000000099'), '');
    await expect(node.ended).rejects.toMatchObject({ code: 'DATA_DIR_LOST' });
    expect(logged.at(-1)).toContain('node 1 failed');
    await node.close();
    const server = createServer().listen({ host: '127.0.0.1', port: config.nodes[0]?.clientPort });
    await once(server, 'listening');
    server.close();
  });

  it('reports why it cannot start', async () => {
    const config = await newConfig();
    const wrong = { ...config, electionTimeoutMs: 1 };
    await expect(startNode({ id: 1, config: wrong })).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
    await expect(startNode({ id: 2, config })).rejects.toMatchObject({ code: 'CONFIG_INVALID' });
    const node = await startNode({ id: 1, config });
    await expect(startNode({ id: 1, config })).rejects.toMatchObject({ code: 'PORT_UNAVAILABLE' });
    await node.close();
    await expect(node.serving).rejects.toMatchObject({ code: 'NODE_ENDED' });
  });
});

describe('the lifecycle of an embedded node', () => {
  /** A fake node whose events the test emits. */
  async function fakeNode(options: { readonly abandon?: () => Promise<void> } = {}) {
    const time = createManualClock();
    const calls: string[] = [];
    let context: NodeContext | null = null;
    const call = (name: string, result = Promise.resolve()) => {
      calls.push(name);
      return result;
    };
    const runNode: RunNode = async (_, __, given) => {
      context = given;
      return { reload() {}, stop: () => call('stop'), abandon: () => call('abandon', options.abandon?.()) };
    };
    const node = await embedNode({ id: 1, config: await newConfig() }, runNode, time.clock);
    return { node, time, calls, emit: (event: Parameters<NodeContext['onEvent']>[0]) => context?.onEvent(event) };
  }
  const failure = new RaftkvError('WAL_WRITE_FAILED', 'the disk is broken');

  it('shuts down gracefully after removal from the cluster', async () => {
    const { node, calls, emit } = await fakeNode();
    emit({ kind: 'removed' });
    await node.ended;
    await node.close();
    expect(calls).toEqual(['stop']);
  });

  it('abandons the node after a fatal error and reports only the first error', async () => {
    const { node, calls, emit } = await fakeNode();
    emit({ kind: 'fatal', error: failure });
    emit({ kind: 'fatal', error: new Error('a consequence') });
    await expect(node.ended).rejects.toBe(failure);
    await expect(node.serving).rejects.toBe(failure);
    await node.close();
    expect(calls).toEqual(['abandon']);
  });

  it('reports the error even if the disk hangs', async () => {
    const { node, time, emit } = await fakeNode({ abandon: () => new Promise(() => {}) });
    emit({ kind: 'fatal', error: failure });
    time.advance(5_000);
    await expect(node.ended).rejects.toBe(failure);
  });

  it('rejects if startup fails or is aborted', async () => {
    const runNode: RunNode = async (_, __, { onEvent }) => {
      onEvent({ kind: 'fatal', error: failure });
      return { reload() {}, stop: async () => {}, abandon: async () => {} };
    };
    await expect(embedNode({ id: 1, config: await newConfig() }, runNode, systemClock)).rejects.toBe(failure);
    const stop = AbortSignal.abort(new Error('not needed any more'));
    const stopped = embedNode({ id: 1, config: await newConfig(), signal: stop }, runNode, systemClock);
    await expect(stopped).rejects.toBe(stop.reason);
  });
});
