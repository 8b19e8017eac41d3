import { RaftkvError } from '../base/errors.ts';
import type { NodeEvent } from './types.ts';

/** What the process of a node tells the program that has started it, over the IPC channel. */
export type NodeMessage = Exclude<NodeEvent, { kind: 'fatal' }> | FatalMessage;

interface FatalMessage {
  readonly kind: 'fatal';
  readonly code: string;
  readonly message: string;
  readonly remedy: string;
}

export function fatalMessage(error: unknown): FatalMessage {
  const { code, remedy } = error instanceof RaftkvError ? error : { code: 'UNEXPECTED', remedy: '' };
  return { kind: 'fatal', code, message: error instanceof Error ? error.message : String(error), remedy };
}

/** What the process of a node has said since it began. */
export interface NodeNews {
  /** `serving` may come first. */
  readonly isListening: boolean;
  readonly isServing: boolean;
  readonly isRemoved: boolean;
  /** 0 if it knows none. */
  readonly leader: number;
  readonly term: number;
  readonly fatal: FatalMessage | null;
}

export const NO_NEWS: NodeNews = {
  ...{ isListening: false, isServing: false, isRemoved: false },
  ...{ leader: 0, term: 0, fatal: null },
};

/** @param message from a process, which may also send what is no message of a node */
export function withMessage(state: NodeNews, message: unknown): NodeNews {
  if (!isNodeMessage(message)) return state;
  switch (message.kind) {
    case 'listening':
      return { ...state, isListening: true };
    case 'serving':
      return { ...state, isServing: true };
    case 'removed':
      return { ...state, isRemoved: true };
    case 'leaderChanged':
      return { ...state, leader: message.leader, term: message.term };
    case 'fatal':
      return { ...state, fatal: message };
  }
}

export function isNodeMessage(value: unknown): value is NodeMessage {
  return typeof value === 'object' && value !== null && 'kind' in value && typeof value.kind === 'string';
}

/** Tells the program that has started this process, if there is one. Whether it still hears is for `onceParentGone`. */
export function tellParent(message: NodeMessage): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => {});
}

/** Calls back when that program has ended, however it ended. */
export function onceParentGone(callback: () => void): void {
  process.once('disconnect', callback);
  // It may have ended before this listener was added.
  if (!process.connected) callback();
}
