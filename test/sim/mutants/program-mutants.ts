import type { Mutant } from './mutant.ts';

/** Bugs that generated programs find, because a promise breaks or the program does worse than without the bug. */
export const programMutants: readonly Mutant[] = [
  {
    name: 'small-session-window',
    fault: 'sends 32 writes per round trip instead of 256',
    file: 'client/nodes/session-window.ts',
    find: 'CACHED_RESPONSES_MAX = 256',
    replace: 'CACHED_RESPONSES_MAX = 32',
    comparison: true,
  },
  {
    name: 'abort-fails-shared-read',
    fault: 'fails all updates that share a read if one of them is aborted',
    file: 'base/abort.ts',
    within: 'withEverySignal',
    find: 'signals.length',
    replace: '1',
    comparison: true,
  },
  {
    name: 'rejected-call-is-sent',
    fault: 'sends a call that it has rejected, if the connection is idle',
    file: 'client/nodes/dispatcher.ts',
    find: 'this.#calls.fail(call, describeBacklog(channel.node.label), error);',
    replace:
      'this.#calls.fail(call, describeBacklog(channel.node.label), error); if (channel.bytesInFlight === 0) this.#send(call, channel, nowMs);',
    comparison: true,
  },
  {
    name: 'aborted-addition-is-sent',
    fault: "sends a counter's first addition after reporting NOT_DONE, as 1.0.0-rc.1 did",
    file: 'client/transaction.ts',
    within: 'incrIfValid',
    find: ', scope?.signal);',
    replace: ', undefined);',
    comparison: true,
  },
  {
    name: 'backlog-keeps-lock-taken',
    fault: 'gives up a release that its own backlog has rejected, as 1.0.0-rc.1 did',
    file: 'coordination/item-writes.ts',
    find: '!mayRetry(error) || clock.monotonicMs() >= expiryMs',
    replace: 'true',
    comparison: true,
  },
];
