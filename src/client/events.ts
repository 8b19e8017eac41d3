/** Turns the notifications of the network layer into the client's events. */
import { EventEmitter } from 'node:events';
import { didYouMean, previewValue, RaftkvError } from '../base/errors.ts';
import type { ClientEvents, RaftkvClient } from './api.ts';
import { checkFunction } from './arguments.ts';
import type { ClientObserver } from './nodes/connection.ts';

const EVENT_NAMES: readonly (keyof ClientEvents)[] = ['connect', 'failover', 'restore', 'error'];

type EventMethods = Pick<RaftkvClient, 'on' | 'once' | 'off' | 'removeListener'>;

interface Events {
  readonly observer: ClientObserver;
  hasConnectListener(): boolean;
  /** Each method returns the client, so that calls can be chained. */
  createEventMethods(getClient: () => RaftkvClient): EventMethods;
}

export function createEvents(): Events {
  // All parts of an application share one client, so many listeners are no sign of a leak.
  const emitter = new EventEmitter().setMaxListeners(0);
  // These errors are informational. Without a listener, an EventEmitter would throw them and crash the process.
  emitter.on('error', () => {});
  const delegate =
    (method: keyof EventMethods, getClient: () => RaftkvClient): RaftkvClient['on'] =>
    (event, listener) => {
      checkListener(event, listener);
      emitter[method](event, listener);
      return getClient();
    };
  return {
    observer: {
      onConnect: (node) => emitter.emit('connect', { node }),
      onFailover: (from, to, reason) => emitter.emit('failover', { from, to, reason }),
      onRestore: (node, previousClusterId, clusterId) =>
        emitter.emit('restore', { node, previousClusterId, clusterId }),
      onError: (error) => emitter.emit('error', error),
    },
    hasConnectListener: () => emitter.listenerCount('connect') > 0,
    createEventMethods: (getClient) => ({
      on: delegate('on', getClient),
      once: delegate('once', getClient),
      off: delegate('off', getClient),
      removeListener: delegate('removeListener', getClient),
    }),
  };
}

function checkListener(event: keyof ClientEvents, listener: unknown): void {
  if (!EVENT_NAMES.includes(event)) {
    const message = `the event ${previewValue(event)} is unknown${didYouMean(String(event), EVENT_NAMES)}`;
    throw new RaftkvError('REQUEST_INVALID', message, `Use one of ${EVENT_NAMES.join(', ')}.`);
  }
  checkFunction('listener', listener);
}
