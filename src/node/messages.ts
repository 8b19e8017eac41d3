import { RaftkvError } from '../base/errors.ts';
import { UnsafeConfigError } from '../config/problems.ts';
import type { Membership, NodeEvent } from './types.ts';

/** The IPC messages between a node's process and its parent, and the parent's view of the node based on them. */

/** A message from a node's process to the parent process that started it. */
export type NodeMessage = Exclude<NodeEvent, { kind: 'fatal' }> | FatalMessage;

interface FatalMessage {
  readonly kind: 'fatal';
  readonly code: string;
  readonly message: string;
  readonly remedy: string;
  /** Whether the spawner leaves the node down. */
  readonly isFinal?: boolean;
}

export function fatalMessage(error: unknown): FatalMessage {
  const { code, remedy } = error instanceof RaftkvError ? error : { code: 'UNEXPECTED', remedy: '' };
  const message = error instanceof Error ? error.message : String(error);
  return { kind: 'fatal', code, message, remedy, ...(error instanceof UnsafeConfigError && { isFinal: true }) };
}

/**
 * A node's state, accumulated from all the messages that its process has sent. The membership is from when the node
 * opened its ports or began to serve, whichever was later.
 */
export interface ReportedNodeState extends Membership {
  /** Whether all ports are open. The `serving` message may arrive before `listening`. */
  readonly isListening: boolean;
  readonly skipsHttpPort: boolean;
  readonly isServing: boolean;
  readonly isRemoved: boolean;
  /** The leader's node id, or 0 if the node knows of no leader. */
  readonly leader: number;
  readonly term: number;
  readonly fatal: FatalMessage | null;
}

export const INITIAL_NODE_STATE: ReportedNodeState = {
  isListening: false,
  skipsHttpPort: false,
  isServing: false,
  isRemoved: false,
  leader: 0,
  term: 0,
  voters: [],
  members: [],
  fatal: null,
};

/** Returns the state updated by an IPC message. Anything that is not a node message is ignored. */
export function applyNodeMessage(state: ReportedNodeState, message: unknown): ReportedNodeState {
  if (!isNodeMessage(message)) return state;
  switch (message.kind) {
    case 'listening':
      return { ...state, ...membershipOf(message), isListening: true, skipsHttpPort: message.skipsHttpPort === true };
    case 'serving':
      return { ...state, ...membershipOf(message), isServing: true };
    case 'removed':
      return { ...state, isRemoved: true };
    case 'leaderChanged':
      return { ...state, leader: message.leader, term: message.term };
    case 'fatal':
      return { ...state, fatal: message };
  }
}

function membershipOf({ voters = [], members = voters }: Partial<Membership>): Membership {
  return { voters, members };
}

export function isNodeMessage(value: unknown): value is NodeMessage {
  return typeof value === 'object' && value !== null && 'kind' in value && typeof value.kind === 'string';
}

/** Sends a message to the parent process, if there is one. Ignores errors; `onParentExit` detects a dead parent. */
export function sendToParent(message: NodeMessage): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => {});
}

/** Set by `raftkv spawn` for its children. An IPC channel alone proves nothing: PM2 and nodemon open one too. */
export const SPAWNER_VARIABLE = '_RAFTKV_SPAWNER';

export function isSpawned(): boolean {
  return process.send !== undefined && process.env[SPAWNER_VARIABLE] !== undefined;
}

/** What `raftkv spawn` asks of a node or the archiver. These are not signals, because Windows cannot send any. */
export type SpawnerCommand = 'stop' | 'reload';

/** Handles the spawner's commands, including those sent before this call, which Node.js queues. */
export function onSpawnerCommands({ stop, reload }: Record<SpawnerCommand, () => void>): void {
  process.on('message', (message) => {
    if (message === 'stop') stop();
    if (message === 'reload') reload();
  });
}

/** Calls `callback` once the parent process has exited, for any reason. */
export function onParentExit(callback: () => void): void {
  process.once('disconnect', callback);
  // The parent may have exited before the listener was added.
  if (!process.connected) callback();
}
