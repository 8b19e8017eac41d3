/**
 * An `add` that waits for its turn (docs/internals/design/locks.md). The request stays in the connection's input until
 * it is answered, and each attempt runs it like a new one. Permissions and quotas therefore apply at the time of the
 * write. It is refused only between attempts, so a refused request can never store its item later. With a request ID,
 * another copy may end the wait, and the refusal goes through the log, so that it holds for all copies.
 *
 *   due ─▶ proposed ─▶ answered
 *    ▲        │ not stored
 *    │ turn   ▼
 *    ├───── queued
 *    │ free   │ the time is up, or the client has gone
 *    │        ▼
 *    └──── confirming ─▶ refused
 */
import type { Failure } from '../../replica/failure.ts';
import type { Replica } from '../../replica/replica.ts';
import type { WaitRequest } from '../../requests/arguments.ts';
import type { Request } from '../../requests/request.ts';
import { respectsQueue, waitOf } from '../../requests/wait.ts';
import type { User } from '../access/credentials.ts';
import type { RequestCopy } from '../requests/request-copy.ts';
import type { Slot } from '../requests/slots.ts';
import type { PortServices } from './connection-host.ts';

/** The node itself uses the turn, so only a frozen node or a very slow commit misses this. */
const TURN_MS = 500;
/** A node that is cut off would otherwise keep its clients waiting for a lock that has long been free. */
const QUORUM_CHECK_INTERVAL_MS = 5_000;

type Refusal = 'notStored' | 'tooManyWaiters' | 'retry' | Failure;

interface Add {
  readonly key: string;
  readonly user: User | null;
  /** Null unless the request has a request ID. */
  readonly copy: RequestCopy | null;
}

type Services = Pick<PortServices, 'clock' | 'replica' | 'userShares'>;

/** Returns whether a write must fail, because it is an `add` with `wait=0` and others wait. */
export function yieldsToWaiters(request: Request, input: Buffer, replica: Replica): boolean {
  if (!replica.lockWaiters.hasQueues || !respectsQueue(request) || waitOf(request) !== null) return false;
  const key = request.key(input);
  // The `cas` that replaces the write would match an item whose CAS value a client has set to 0.
  return replica.lockWaiters.queueLength(key) > 0 && replica.get(key)?.cas !== 0;
}

export class WaitingAdd {
  state: 'due' | 'proposed' | 'queued' | 'confirming' | 'refused' | 'answered' = 'due';
  refusal: Refusal = 'notStored';
  /** The attempt in flight. */
  slot: Slot | null = null;
  readonly copy: RequestCopy | null;
  readonly #key: string;
  readonly #sinceMs: number;
  readonly #deadlineMs: number;
  readonly #services: Services;
  readonly #onChanged: () => void;
  readonly #user: User | null;
  /** Null until the request has queued. */
  #releaseShare: (() => void) | null = null;
  #isAbandoned = false;
  #wasCalled = false;
  #leaveQueue = () => {};
  #cancelTimer = () => {};

  constructor({ key, user, copy }: Add, { limitMs, waitedMs }: WaitRequest, services: Services, onChanged: () => void) {
    const nowMs = services.clock.monotonicMs();
    this.copy = copy;
    this.#key = key;
    this.#sinceMs = nowMs - waitedMs;
    this.#deadlineMs = nowMs + limitMs;
    this.#user = user;
    this.#services = services;
    this.#onChanged = onChanged;
    if (services.replica.lockWaiters.queueLength(key) > 0) this.#enqueue();
  }

  onProposed(slot: Slot): void {
    this.slot = slot;
    this.state = 'proposed';
  }

  /** Returns whether the result of the attempt is the reply. */
  onResult({ failure, code, detail }: Slot): boolean {
    this.slot = null;
    const isHeld = failure === null && code === 'notStored' && detail?.kind !== 'replay';
    if (isHeld && this.#remainingMs > 0 && !this.#isAbandoned) this.#enqueue();
    else if (isHeld && this.copy !== null) this.#giveUp();
    else this.close();
    return this.state === 'answered';
  }

  /** A half-closed connection looks like that of a killed client, which must not be given the lock. */
  onInputEnded(): void {
    this.#isAbandoned = true;
    if (this.state === 'queued' || (this.state === 'due' && this.#releaseShare)) this.#confirmRefusal();
  }

  onShutdown(): void {
    if (this.state === 'queued') this.#refuse('stopping');
  }

  close(): void {
    this.state = 'answered';
    this.#leave();
    this.#releaseShare?.();
    this.#releaseShare = null;
  }

  get #remainingMs(): number {
    return this.#deadlineMs - this.#services.clock.monotonicMs();
  }

  #enqueue(): void {
    const { replica, userShares } = this.#services;
    if (this.copy?.isDecidedOrRenew(replica.view)) {
      this.#enter('due');
      return;
    }
    this.#releaseShare ??= userShares.admitWaiter(this.#user);
    if (this.#releaseShare === null) {
      this.#refuse('tooManyWaiters');
      return;
    }
    const onTurn = () => {
      this.#wasCalled = true;
      if (this.state === 'queued') this.#enter('due');
    };
    // Joins before it gives up a lost turn, so that no younger waiter is called in between.
    const waiter = { key: this.#key, sinceMs: this.#sinceMs, turnMs: TURN_MS, hasLostTurn: this.#wasCalled, onTurn };
    const leaveQueue = replica.lockWaiters.join(waiter);
    this.#leave();
    this.#leaveQueue = leaveQueue;
    this.state = 'queued';
    this.#startTimer();
  }

  #startTimer(): void {
    const { clock, replica } = this.#services;
    const isLast = this.#remainingMs <= QUORUM_CHECK_INTERVAL_MS;
    this.#cancelTimer = clock.after(isLast ? Math.max(0, this.#remainingMs) : QUORUM_CHECK_INTERVAL_MS, () => {
      if (this.state !== 'queued') return;
      // Another copy may have taken the lock, which this one would otherwise wait for.
      if (this.copy?.isDecidedOrRenew(replica.view)) return this.#enter('due');
      if (isLast) return this.#confirmRefusal();
      this.#startTimer();
      replica.read({ onReadReady() {}, onReadFailed: this.#handleOutage });
    });
  }

  /** Without the read, an outage would look like a held lock. */
  #confirmRefusal(): void {
    const { replica } = this.#services;
    this.state = 'confirming';
    this.#leave();
    const onReadReady = () => {
      if (this.state !== 'confirming') return;
      const isFree = replica.get(this.#key) === undefined && replica.lockWaiters.queueLength(this.#key) === 0;
      if (isFree && !this.#isAbandoned) this.#enter('due');
      else this.#giveUp();
    };
    replica.read({ onReadReady, onReadFailed: this.#handleOutage });
  }

  readonly #handleOutage = (failure: Failure): void => {
    if (this.state === 'queued' || this.state === 'confirming') this.#refuse(failure);
  };

  /** A client that has left may be waiting on another node with the same request ID, so its request stays open. */
  #giveUp(): void {
    this.#refuse(this.#isAbandoned && this.copy !== null ? 'retry' : 'notStored');
  }

  #refuse(refusal: Refusal): void {
    this.refusal = refusal;
    this.#leave();
    this.#enter('refused');
  }

  #enter(state: 'due' | 'refused'): void {
    this.state = state;
    this.#onChanged();
  }

  #leave(): void {
    this.#cancelTimer();
    this.#leaveQueue();
    this.#leaveQueue = () => {};
  }
}
