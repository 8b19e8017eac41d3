import { currentLeader, type Lock, lead, lock, tryLock } from '../../../../src/coordination/main.ts';
import { type Application, OwnError, WRAPPER_DELAY_MS_MAX } from '../application.ts';
import type { Faults } from '../faults.ts';
import type { Stage, Workload } from '../stage.ts';

/** Applications compete for locks with `lock`, `tryLock` and `lead`, while the operator sometimes removes one. */

/** "Within about 200 ms after someone deletes, overwrites or flushes the key." */
const NOTICE_MS = 200;
/** "If the subscription's node is frozen or partitioned, the holder finds out within about 10 seconds." */
const SILENT_SUBSCRIPTION_MS = 11_000;

/** How soon after a fault a holder that is about to lose its lock must have tried again. */
const RETRY_MS = 500;
/** "A waiter gets 100 ms to take the lock when its turn comes." It may also have to poll, or be distant. */
const HANDOFF_MS = 250 + 100;
/** "After an abort, it … spends up to half a second releasing the lock." */
const ABORT_MS = 500;

/** A holder stops trusting its lock after this share of the TTL. */
const SAFE_SHARE_OF_TTL = 0.9;

/** A client has sent a request after this time, and has no response yet. */
const SENT_MS = 0.15;
/** Lets the call that is to meet a fault get its lock first. */
const HEAD_START_MS = 100;

/** One call that may create the lock's item, from the call until its release has finished. */
interface Claim {
  readonly app: Application;
  readonly startMs: number;
  /** The largest token of the holders that had the lock before this call. */
  readonly earlierToken: bigint;
  /** When its item is sure to be gone. */
  endMs: number;
}

interface Holder {
  readonly claim: Claim;
  readonly held: Pick<Lock, 'token' | 'signal'>;
  readonly sinceMs: number;
}

class ContendedLock {
  readonly key: string;
  readonly ttlSeconds: number;
  /** Holders may keep the lock until this time, even if the work is over. */
  keepUntilMs = 0;
  readonly #stage: Stage;
  readonly #slackMs: number;
  readonly #claims: Claim[] = [];
  /** The pending calls of `lock` that have no signal, oldest first. */
  readonly #waiters = new Set<Claim>();
  readonly #holders = new Set<Holder>();
  /** When the operator's removals may have taken effect. */
  readonly #removals: { readonly fromMs: number; untilMs: number }[] = [];
  /** When each holder got the lock. */
  readonly #grantsMs: number[] = [];
  /** Whether any call has had a signal, and so may have held the lock briefly. */
  #hasAborts = false;
  #lastToken = 0n;
  #lastReleaseMs = 0;
  /** The latest start of a `lock` call that has returned. */
  #lastServedStartMs = 0;

  constructor(stage: Stage, key: string) {
    this.#stage = stage;
    this.key = key;
    this.ttlSeconds = stage.random.pick([2, 5, 10, 10]);
    this.#slackMs = 6 * (stage.cluster.roundTripMs + WRAPPER_DELAY_MS_MAX);
  }

  async take(app: Application, method: 'lock' | 'tryLock', holdMs: number, signal?: AbortSignal): Promise<void> {
    const { key, ttlSeconds } = this;
    const claim = this.#claim(app);
    this.#hasAborts ||= signal !== undefined;
    const options = { ttlSeconds, signal };
    const wasAborted = signal?.aborted;
    const take = () => (method === 'lock' ? lock : tryLock)(app.client, key, options);
    let abortedMs = Number.POSITIVE_INFINITY;
    signal?.addEventListener('abort', () => (abortedMs = app.nowMs));
    if (method === 'lock' && signal === undefined) this.#waiters.add(claim);
    // "If that happens twice in a row, it rejects with `OUTCOME_UNKNOWN`."
    const hasExpiredTwice = () =>
      method === 'tryLock' && app.nowMs - claim.startMs > 2 * SAFE_SHARE_OF_TTL * ttlSeconds * 1000;
    const isExcused = (code: string) =>
      code === 'OUTCOME_UNKNOWN' && hasExpiredTwice() && !app.isCalmSince(claim.startMs);
    const outcome = await app.call(`${method} ${key}`, take, { key, isExcused });
    const oldest = [...this.#waiters].find((other) => other.app === app);
    if (this.#waiters.delete(claim) && outcome.status === 'done')
      app.check('no starvation', oldest === claim, () => `got ${key} before an earlier call of the same client`);
    const isPrompt = app.nowMs <= abortedMs + ABORT_MS + 1 || app.disturbedMs(claim.startMs, ['frozen']) > 0;
    app.check('completion', isPrompt, () => `${method} went on for ${app.nowMs - abortedMs} ms after its abort`);
    app.check('true errors', !wasAborted || outcome.status === 'failed', () => `${method} ignored its signal`);
    if (outcome.status === 'done' && outcome.result === null) this.#checkWasTaken(claim);
    else if (outcome.status === 'done' && outcome.result !== null) {
      const held = outcome.result;
      if (method === 'lock') this.#checkWasFair(claim);
      const value = this.#stage.peek(key);
      await this.#keep(claim, held, holdMs);
      this.#lastReleaseMs = app.nowMs;
      await app.call(`release ${key}`, () => held.release(), { key });
      if (app.isCalmSince(claim.startMs) && !this.#wasRemovedSince(claim.startMs))
        app.check('cleanup', this.#stage.peek(key) !== value, () => `${key} still exists after release()`);
    }
    this.#end(claim);
  }

  async lead(app: Application, holdMs: number, signal?: AbortSignal): Promise<void> {
    const { key, ttlSeconds } = this;
    const claim = this.#claim(app);
    this.#hasAborts ||= signal !== undefined;
    const options = { ttlSeconds, signal, value: app.name };
    const work = async (leadership: Holder['held']) => {
      const sinceMs = app.nowMs;
      const keeping = this.#keep(claim, leadership, holdMs, signal);
      const named = await app.call(`currentLeader ${key}`, () => currentLeader(app.client, key), { key });
      if (named.status === 'done' && app.isCalmSince(sinceMs) && !this.#wasRemovedSince(claim.startMs))
        app.check('exclusion', named.result === app.name, () => `leads ${key}, but ${named.result} is named`);
      await keeping;
      this.#lastReleaseMs = app.nowMs;
      if (app.random.chance(0.1)) throw new OwnError('the work failed');
    };
    await app.call(`lead ${key}`, () => lead(app.client, key, options, work), { key });
    this.#end(claim);
  }

  /** Deletes or overwrites the lock, and checks that its holders notice. */
  async remove(operator: Application): Promise<void> {
    const { store, random } = operator;
    const holders = [...this.#holders];
    const removal = { fromMs: operator.nowMs, untilMs: Number.POSITIVE_INFINITY };
    const isOverwrite = random.chance(0.3);
    const claim = isOverwrite ? this.#claim(operator) : null;
    this.#removals.push(removal);
    const remove = (): Promise<unknown> =>
      isOverwrite ? store.set(this.key, 'taken', { ttlSeconds: 1 }) : store.delete(this.key);
    if ((await operator.call(`remove ${this.key}`, remove)).status !== 'done') return;
    removal.untilMs = operator.nowMs;
    if (claim !== null) claim.endMs = operator.nowMs + 1000 + this.ttlSeconds * 1000;
    await operator.sleep(NOTICE_MS + this.#slackMs);
    for (const holder of holders) {
      const { app } = holder.claim;
      const wasSilent = app.disturbedMs(removal.fromMs - SILENT_SUBSCRIPTION_MS, ['degraded']) > 0;
      const wasAffected = app.disturbedMs(removal.fromMs, undefined, this.key) > 0;
      if (wasSilent || wasAffected || app.endedAtMs !== null) continue;
      app.check('noticing', !this.#holders.has(holder), () => `has not noticed that ${this.key} was removed`);
    }
  }

  #claim(app: Application): Claim {
    const claim = { app, startMs: app.nowMs, earlierToken: this.#lastToken, endMs: Number.POSITIVE_INFINITY };
    this.#claims.push(claim);
    return claim;
  }

  /** After a fault, a write may still be in flight, or a release may have failed. */
  #end(claim: Claim): void {
    const { app, startMs } = claim;
    claim.endMs = app.isCalmSince(startMs) ? app.nowMs + this.#slackMs : Number.POSITIVE_INFINITY;
  }

  /** Holds the lock for `holdMs`, or until its signal is aborted. */
  async #keep(claim: Claim, held: Holder['held'], holdMs: number, stop?: AbortSignal): Promise<void> {
    const { app } = claim;
    const holder = { claim, held, sinceMs: app.nowMs };
    const { signal, token } = held;
    if (!signal.aborted) this.#checkExclusive(holder);
    app.check('exclusion', token > claim.earlierToken, () => `got the token ${token} after ${claim.earlierToken}`);
    if (token > this.#lastToken) this.#lastToken = token;
    this.#grantsMs.push(app.nowMs);
    if (signal.aborted) return;
    this.#holders.add(holder);
    const lost = new Promise((resolve) => signal.addEventListener('abort', resolve));
    // Once the work is over, the remaining waiters pass the lock on quickly.
    const leftMs = Math.max(0, this.#stage.workUntilMs - app.nowMs, this.keepUntilMs - app.nowMs);
    await Promise.race([lost, app.sleep(Math.min(holdMs, leftMs))]);
    this.#holders.delete(holder);
    if (app.endedAtMs === null && !stop?.aborted) this.#checkKept(holder);
  }

  #checkExclusive({ claim }: Holder): void {
    for (const other of this.#holders) {
      const { app, startMs } = other.claim;
      // A frozen holder cannot act, and has had no chance to notice.
      if (!app.process.alive || app.disturbedMs(app.nowMs, ['frozen']) > 0) continue;
      const isExcused = this.#wasRemovedSince(Math.min(startMs, claim.startMs));
      claim.app.check('exclusion', isExcused, () => `got ${this.key} while ${app.name} holds it`);
    }
  }

  /** A lock is lost only if it was removed, or if renewing it was impossible for most of its TTL, and still is. */
  #checkKept({ claim: { app, startMs }, held: { signal } }: Holder): void {
    const ttlMs = this.ttlSeconds * 1000;
    if (signal.aborted) this.#stage.count('locksLost');
    const disturbedMs = app.disturbedMs(app.nowMs - ttlMs, undefined, this.key);
    const wasImpossible =
      disturbedMs > ttlMs / 2 && app.disturbedMs(app.nowMs - RETRY_MS - this.#slackMs, undefined, this.key) > 0;
    const isExcused = !signal.aborted || this.#wasRemovedSince(startMs) || wasImpossible;
    app.check('keeping', isExcused, () => `${signal.reason?.message}, after ${Math.round(disturbedMs)} ms of faults`);
  }

  #checkWasTaken(claim: Claim): void {
    const { app, startMs } = claim;
    if (this.#wasRemovedSince(startMs)) return;
    const wasTaken = this.#claims.some((other) => other !== claim && other.endMs >= startMs);
    app.check('completion', wasTaken, () => `tryLock returned null, although ${this.key} was free`);
  }

  /** "Waiters are served in order: they queue within a client, and clients queue on the leader." */
  #checkWasFair(claim: Claim): void {
    const { app, startMs } = claim;
    this.#lastServedStartMs = Math.max(this.#lastServedStartMs, startMs);
    if (!this.#stage.isCalmSince(startMs) || this.#wasRemovedSince(startMs)) return;
    if (this.#stage.isCalmSince(0) && this.#removals.length === 0 && !this.#hasAborts) {
      const freeSinceMs = Math.max(startMs, this.#lastReleaseMs);
      app.checkWithin('independence', `taking the free ${this.key}`, freeSinceMs, HANDOFF_MS + this.#slackMs);
      // A call that is alone in its client is queued after a few round trips.
      const isAlone = !this.#claims.some((other) => other !== claim && other.app === app && other.endMs >= startMs);
      const laterMs = Math.round(this.#lastServedStartMs - startMs);
      if (isAlone)
        app.check('no starvation', laterMs <= this.#slackMs, () => `a call ${laterMs} ms later got in first`);
    }
    const rivals = this.#claims.filter((other) => other.startMs <= startMs && other.endMs >= startMs);
    const localCount = rivals.filter((other) => other.app === app).length;
    // Each call of its client waits for one round of the clients, and `tryLock` can get in between any two holders.
    const grantsMax = 2 * (localCount + 1) * this.#stage.applications.length;
    const grants = this.#grantsMs.filter((ms) => ms > startMs).length;
    app.check('no starvation', grants <= grantsMax, () => `${grants} others got ${this.key} while it waited`);
  }

  #wasRemovedSince(sinceMs: number): boolean {
    return this.#removals.some(({ untilMs }) => untilMs >= sinceMs);
  }
}

export function locks(stage: Stage): Workload {
  const all = stage.someOf(['lock:a', 'lock:b']).map((key) => new ContendedLock(stage, key));
  const methods = stage.someOf(['lock', 'lock', 'tryLock', 'lead'] as const);
  const holdMsMax = stage.random.pick([30, 600, 4_000, 12_000]);
  const abortShare = stage.random.pick([0, 0, 0.3]);
  /** The locks whose first call has yet to meet a fault. */
  const targets = stage.random.chance(0.4) ? [...all] : [];
  const hasTargets = targets.length > 0;

  /** The call or its renewals are blocked for about a TTL, or the lock is removed soon after a short denial. */
  async function takeDuringFault(
    app: Application,
    contended: ContendedLock,
    faults: Pick<Faults, 'aimAt'>,
  ): Promise<void> {
    const { random } = app;
    const [operator] = stage.applications;
    // Connects first, so that a slow call is sent before the freeze.
    await app.call('delete', () => app.store.delete('missing'));
    const ttlMs = contended.ttlSeconds * 1000;
    const scenario = random.pick(['slow call', 'late renewal', 'expiry', 'removal'] as const);
    const fromMs = scenario === 'slow call' ? SENT_MS : random.between(0, ttlMs / 4);
    const longMs = ttlMs * (scenario === 'expiry' ? random.between(1, 1.3) : random.between(0.65, 0.9));
    const untilMs = scenario === 'removal' ? fromMs + random.between(0, 800) : longMs;
    faults.aimAt(app, scenario === 'slow call' ? 'freezeApplication' : 'revokeGrants', fromMs, untilMs - fromMs);
    if (scenario === 'removal')
      operator?.process.post(untilMs + random.between(0, 1_000), () =>
        operator.spawn(() => contended.remove(operator)),
      );
    const holdMs = Math.max(ttlMs, untilMs + 2_000);
    contended.keepUntilMs = app.nowMs + holdMs;
    return contended.take(app, random.pick(['lock', 'tryLock']), holdMs);
  }

  /** The response arrives after the lock has expired. Nobody else uses this lock. */
  async function tryWhileFrozen(app: Application, faults: Pick<Faults, 'aimAt'>): Promise<void> {
    const own = new ContendedLock(stage, `own:lock:${app.name}`);
    await app.call('delete', () => app.store.delete('missing'));
    faults.aimAt(app, 'freezeApplication', SENT_MS, own.ttlSeconds * 1000 * app.random.between(0.9, 1.2));
    return own.take(app, 'tryLock', 0);
  }

  return {
    async setUp(operator) {
      if (!hasTargets && stage.random.chance(0.7))
        operator.loop(3_000, () => operator.random.pick(all).remove(operator));
    },
    start(app, faults) {
      const { random } = app;
      const target = targets.pop();
      if (target !== undefined) app.spawn(() => takeDuringFault(app, target, faults));
      else if (hasTargets && random.chance(0.2)) app.spawn(() => tryWhileFrozen(app, faults));
      for (let left = random.pick([1, 1, 2, 4]); left > 0; left--) {
        let stepsLeft = 12;
        const startMs = app.nowMs + (hasTargets ? HEAD_START_MS : 0);
        app.loop(random.pick([20, 1_000]), async () => {
          if (app.nowMs < startMs) return;
          if (stepsLeft-- <= 0) return app.sleep(1_000);
          const [contended, method] = [random.pick(all), random.pick(methods)];
          const holdMs = random.between(0.3, 1) * holdMsMax;
          const signal = app.maybeSignal(abortShare, 500);
          return method === 'lead' ? contended.lead(app, holdMs, signal) : contended.take(app, method, holdMs, signal);
        });
      }
    },
    async finish(operator) {
      await operator.sleep(1_100);
      if (!stage.isCalmSince(0)) return;
      const left = [...(await operator.store.list('lock:')).keys()];
      for (const { key } of all) {
        const own = left.filter((each) => each.startsWith(key));
        stage.check('cleanup', own.length === 0, () => `${own} is left after all locks were released`);
      }
    },
  };
}
