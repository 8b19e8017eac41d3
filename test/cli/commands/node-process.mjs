// Runs `raftkv node` with a fake node: `node-process.mjs <config> <id> <behavior>`. The tests bundle this file with its
// imports.
import { readSync } from 'node:fs';
import { createServer } from 'node:net';
import { RaftkvError } from '../../../src/base/errors.ts';
import { nodeCommand } from '../../../src/cli/commands/node.ts';
import { describeError, exitCodeOf } from '../../../src/cli/terminal/output.ts';

const [config = '', id = '', behavior = ''] = process.argv.slice(2);

const damaged = () => new RaftkvError('WAL_DAMAGED', 'segment 3 is damaged', 'Restore it.');

/** @type {import('../../../src/node/types.ts').RunNode} */
const pretend = async (_config, nodeId, { onEvent, interrupted, logger }) => {
  if (behavior === 'says more') logger.warn({}, 'a warning');
  if (behavior === 'refuses') throw damaged();
  // Keep a handle open, as a real node does.
  const port = createServer().listen(0, '127.0.0.1');
  onEvent({ kind: 'listening' });
  if (behavior === 'waits') {
    await new Promise((resolve) => interrupted.addEventListener('abort', resolve));
    interrupted.throwIfAborted();
  }
  onEvent({ kind: 'leaderChanged', leader: nodeId, term: 4 });
  onEvent({ kind: 'serving' });
  if (behavior === 'is removed') setImmediate(() => onEvent({ kind: 'removed' }));
  if (behavior === 'breaks') setImmediate(() => onEvent({ kind: 'fatal', error: damaged() }));
  if (behavior === 'is busy') {
    setImmediate(() => {
      // Block the event loop until the test writes a byte.
      logger.warn({}, 'blocked');
      readSync(0, Buffer.alloc(1));
      onEvent({ kind: 'leaderChanged', leader: 0, term: 5 });
    });
  }
  if (behavior === 'throws') {
    setImmediate(() => {
      throw new Error('a bug');
    });
  }
  if (behavior === 'rejects') void Promise.reject(new Error('a bug'));
  return {
    reload() {
      onEvent({ kind: 'leaderChanged', leader: 0, term: 6 });
    },
    stop() {
      if (behavior === 'never stops') return new Promise(() => {});
      if (behavior === 'fails to stop') return Promise.reject(damaged());
      return new Promise((resolve) => port.close(() => resolve()));
    },
  };
};

try {
  await nodeCommand({ config, id: Number(id) }, pretend);
} catch (error) {
  process.stderr.write(`${describeError(error)}\n`);
  process.exit(exitCodeOf(error));
}
