/**
 * Prepares the write channel for calls: opens or resumes the session. No call may be pipelined after that request,
 * because a node that refuses the session would execute the call without one.
 */
import { type Clock, defer } from '../../base/clock.ts';
import { SESSIONS_NOT_READY } from '../../memcached/reply-texts.ts';
import type { Call } from './call.ts';
import type { Channel } from './channel.ts';
import { classifyReply, describeReply, isDenial, isNodeFailure } from './outcomes.ts';
import type { PendingCalls } from './pending-calls.ts';
import type { SessionWindow } from './session-window.ts';

/** What a response means for the sender. */
export type HandshakeResult =
  /** The session's calls have been resent, and the channel accepts new ones. */
  | { readonly kind: 'ready' }
  /** The handshake will repeat itself after a delay. */
  | { readonly kind: 'delayed'; readonly reason: string }
  /** The session has expired, was evicted, is denied, or is shared. Another `start` opens a new one. */
  | { readonly kind: 'session-lost' }
  | { readonly kind: 'node-unusable'; readonly reason: string };

/** How often to retry a session request. */
const SESSION_RETRY_MS = 1_000;

export class Handshake {
  readonly #calls: PendingCalls;
  readonly #window: SessionWindow<Call>;
  readonly #clock: Clock;
  #cancelRetry = () => {};
  /** Of the latest request. It never decreases within a session, so a delayed request skips no further number. */
  #resumeSequence = 1;

  constructor(calls: PendingCalls, window: SessionWindow<Call>, clock: Clock) {
    this.#calls = calls;
    this.#window = window;
    this.#clock = clock;
  }

  /** Whether a ready channel must repeat the handshake before it carries `call`. */
  isNeededFor(call: Call, channel: Channel<Call>): boolean {
    return call.changesData && this.#clock.monotonicMs() >= channel.sessionRetryAtMs;
  }

  /** Resumes the session, or requests a new one if there is none. */
  start(channel: Channel<Call>): void {
    channel.enter('resuming');
    this.#resumeSequence = this.#calls.dropAbandonedWrites();
    if (this.#window.hasSession) channel.sendControl('session', this.#window.session, this.#resumeSequence);
    else channel.sendControl('session');
  }

  /** Agrees on the next sequence number again, unless a handshake is in progress or the channel is retired. */
  resynchronize(channel: Channel<Call>): void {
    if (channel.name === 'writes' && channel.state === 'ready') this.start(channel);
  }

  stop(): void {
    this.#cancelRetry();
  }

  handleSessionReply(channel: Channel<Call>, line: string): HandshakeResult {
    const reason = describeReply(line);
    if (isNodeFailure(line)) return { kind: 'node-unusable', reason };
    const [, session = '', last = '0'] = /^OK (\S+) (\d+)$/.exec(line) ?? [];
    if (session === '' && mayResumeLater(line) && [...this.#window.values()].some((call) => call.isInDoubt))
      return this.#waitForDiskSpace(channel, reason);
    if (this.#window.hasSession && (session === '' || this.#isSessionShared(Number(last))))
      return this.#abandonSession(reason);
    // Full disks and revoked grants can end at any time, and later writes would then take effect without a session. So
    // such a refusal applies only to the writes that are waiting now.
    if (line === SESSIONS_NOT_READY || isDenial(line)) defer(() => (channel.sessionRetryAtMs = 0));
    return this.#complete(channel, session, Number(last));
  }

  /** The disks are full, but the session has not expired: it will resolve the writes in doubt once there is space. */
  #waitForDiskSpace(channel: Channel<Call>, reason: string): HandshakeResult {
    channel.enter('awaiting-space');
    this.#cancelRetry();
    this.#cancelRetry = this.#clock.after(SESSION_RETRY_MS, () => {
      if (channel.state === 'awaiting-space' && channel.connection.isOpen) this.start(channel);
    });
    return { kind: 'delayed', reason };
  }

  /**
   * A write that may have been applied is never resent: a new session would apply it again, over the writes of other
   * clients. One whose only attempt was answered with `session ended` has had no effect, and moves to the new session.
   */
  #abandonSession(reason: string): HandshakeResult {
    this.#calls.startWriteEpoch();
    this.#calls.queues.writes.clear();
    for (const call of this.#window.reset()) if (call.isInDoubt) this.#calls.fail(call, reason);
    // There may be no next session, and without one, a failed guard would not stop the requests after it.
    for (const call of this.#calls) if (call.options.speculation !== undefined) this.#calls.withdraw(call);
    return { kind: 'session-lost' };
  }

  /** `session` is empty if the cluster offers none. `lastApplied` is the session's last sequence number. */
  #complete(channel: Channel<Call>, session: string, lastApplied: number): HandshakeResult {
    this.#window.session = session;
    channel.sessionRetryAtMs = session === '' ? this.#clock.monotonicMs() + SESSION_RETRY_MS : Number.POSITIVE_INFINITY;
    channel.enter('ready');
    this.#window.closeGaps(Math.max(lastApplied, this.#resumeSequence - 1));
    for (const call of this.#window.values()) {
      if (call.number > lastApplied) call.endAttempt('fenced');
      call.startAttempt(channel, this.#clock.monotonicMs());
    }
    return { kind: 'ready' };
  }

  /** Whether another instance of the application, such as one on a cloned machine, has written in this session. */
  #isSessionShared(lastApplied: number): boolean {
    return (
      lastApplied > this.#window.lastSequenceNumber ||
      [...this.#window.values()].some((call) => call.isNumbered && call.number <= lastApplied && !call.mayHaveExecuted)
    );
  }
}

/** Whether a session that the node did not resume may still exist, and be available to this user later. */
function mayResumeLater(line: string): boolean {
  return classifyReply(line) !== 'out-of-sequence' && !isDenial(line);
}
