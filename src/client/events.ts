/** Turns the notifications of the network layer into the client's events. */
import { EventEmitter } from 'node:events';
import { didYouMean, previewValue, RaftkvError } from '../base/errors.ts';
import type { ClientEvents, RaftkvClient } from './api.ts';
import { checkFunction } from './arguments.ts';
import type { ClientObserver } from './nodes/connection.ts';

const EVENT_NAMES: readonly (keyof ClientEvents)[] = ['connect', 'failover', 'error'];

export function createEvents(): Pick<RaftkvClient, 'on' | 'off'> & { readonly observer: ClientObserver } {
  // These errors are informational. Without a listener, an EventEmitter would throw them and crash the process.
  const emitter = new EventEmitter().on('error', () => {});
  return {
    observer: {
      onConnect: (node) => emitter.emit('connect', { node }),
      onFailover: (from, to, reason) => emitter.emit('failover', { from, to, reason }),
      onError: (error) => emitter.emit('error', error),
    },
    on(event, listener) {
      checkListener(event, listener);
      emitter.on(event, listener);
    },
    off(event, listener) {
      checkListener(event, listener);
      emitter.off(event, listener);
    },
  };
}

function checkListener(event: keyof ClientEvents, listener: unknown): void {
  if (!EVENT_NAMES.includes(event)) {
    const message = `the event ${previewValue(event)} is unknown${didYouMean(String(event), EVENT_NAMES)}`;
    throw new RaftkvError('REQUEST_INVALID', message, `Use one of ${EVENT_NAMES.join(', ')}.`);
  }
  checkFunction('listener', listener);
}
