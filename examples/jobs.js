// Background jobs. This is an example to copy and adapt, not an API: see docs/guides/background-jobs.md.
//
// A job is an item. It is created in the transaction that makes it necessary, and deleted in the transaction that
// stores its results, so those writes commit exactly once. Anything else that a job does, such as sending email, can
// repeat.
//
//   jobs:<queue>:todo:<digit>:<id>             a job that is waiting or running
//   jobs:<queue>:dead:<digit>:<id>             a job that has used up its attempts
//   job-locks:<queue>:slots:<worker>:<n>       the lock of a slot. A worker has one slot for each job that it can run
//   job-locks:<queue>:slots:<worker>:<n>:job   the slot: the key of its job, or blank while it is free
//
// Give `jobs:` a storage quota, and keep `job-locks:` outside it. If jobs filled the whole store, it would reject the
// workers' locks, and the queue would never drain.
import { randomInt, randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { keyPart, lead, parseJson, RaftkvError, stringifyJson } from 'raftkv';

/** @import { Fenced, RaftkvClient, Subscription, TransactionContext as Transaction } from 'raftkv' */
/** @typedef {{ attempts: number, dueMs: number, json: string }} StoredJob */
/** @typedef {{ id: string, attempt: number, signal: AbortSignal }} Attempt */
/**
 * @template Data
 * @typedef {(transaction: Transaction, job: Attempt & { data: Data }) => unknown} Handler
 */
/** @typedef {typeof DEFAULTS & { store: RaftkvClient, queue: string, handler: Handler<any> }} Worker */
/** @typedef {Worker & Fenced<RaftkvClient> & { slot: string, scheduler: ReturnType<typeof startScheduler> }} Runner */

/** Names the holder of a lock in `raftkv cli locks` and on the data page. */
const LABEL = `${hostname()} pid ${process.pid}`;

/** How often a worker looks for slots that are abandoned, stalled or missing. */
const REPAIR_INTERVAL_MS = 1000;
/** How long a worker waits after a request to the cluster has failed. */
const ERROR_PAUSE_MS = 1000;
/** Keeps the doubling retry delay useful. */
const RETRY_DELAY_MS_MAX = 3600 * 1000;
/** A timer does not notice when the clock jumps, as after a suspend, so it can make a job this late. */
const TIMER_MS_MAX = 60_000;
/** The longest key that raftkv accepts. */
const KEY_BYTES_MAX = 250;
/** About 3,000 years. A job's due time must fit in 15 digits. */
const DELAY_MS_MAX = 1e14;

const DEFAULTS = {
  /** How many jobs this worker runs at once. */
  concurrency: 8,
  attemptsMax: 8,
  /** The time from the start of the first attempt to the second, at least. It doubles with each attempt. */
  retryDelayMs: 5000,
  /** An attempt fails after this long, so that a job that hangs does not block its slot, even if it still runs. */
  timeoutMs: 60_000,
  /** How long a crashed or frozen worker keeps its jobs. */
  ttlSeconds: 10,
  /**
   * `job` is undefined for errors of the worker itself, which it also retries.
   * @type {(error: unknown, job?: Attempt) => void}
   */
  onError: (error, job) => console.error(job ? `job ${job.id}, attempt ${job.attempt}:` : 'job worker:', error),
};
const RANGES = new Map([
  ['concurrency', { min: 1, max: 1000 }],
  ['attemptsMax', { min: 1, max: 999 }],
  ['retryDelayMs', { min: 0, max: DELAY_MS_MAX }],
  // A longer timer would fire at once.
  ['timeoutMs', { min: 1, max: 2 ** 31 - 1 }],
  ['ttlSeconds', { min: 1, max: 2 ** 31 - 1 }],
]);

/** @param {string} queue */
const todoPrefix = (queue) => `jobs:${keyPart(queue)}:todo:`;
/** @param {string} queue */
const deadPrefix = (queue) => `jobs:${keyPart(queue)}:dead:`;
/** @param {string} key */
const idOf = (key) => key.slice(key.lastIndexOf(':') + 1);
/** @param {string} slot */
const lockOf = (slot) => slot.replace(/:job$/, '');
/** @param {string} slot */
const ownerOf = (slot) => slot.replace(/:\d+:job$/, '');
/**
 * Like `sleep`, but resolves when it is aborted.
 * @param {number} ms
 * @param {AbortSignal} signal
 */
const pause = (ms, signal) => sleep(ms, undefined, { signal }).catch(() => {});

/**
 * The numbers have a fixed width, and `todo` is as long as `dead`. A job therefore never grows, and can be attempted,
 * retried and given up at a full quota.
 * @param {StoredJob} job
 */
function encode({ attempts, dueMs, json }) {
  return `${String(attempts).padStart(3, '0')} ${String(Math.ceil(dueMs)).padStart(15, '0')} ${json}`;
}

/**
 * An item that someone has edited into something else counts as due, fails, and ends up as a dead job.
 * @param {string | Buffer} value
 */
function decode(value) {
  const text = value.toString();
  return { attempts: Number(text.slice(0, 3)) || 0, dueMs: Number(text.slice(4, 19)) || 0, json: text.slice(20) };
}

/** A slot has a fixed size too, so claiming a job needs no free space. */
const encodeSlot = (key = '') => key + ' '.repeat(KEY_BYTES_MAX - Buffer.byteLength(key));

/**
 * Adds a job if the transaction commits, and returns its id. Jobs start roughly in the order of their creation.
 * @param {Transaction} transaction
 * @param {string} queue
 * @param {unknown} [data]
 * @param {{ delayMs?: number }} [options]
 */
export function enqueue(transaction, queue, data, options = {}) {
  if (typeof options !== 'object' || Object.keys(options).some((name) => name !== 'delayMs'))
    throw new TypeError(`the only option is { delayMs }, not ${inspect(options)}`);
  const { delayMs = 0 } = options;
  if (!Number.isFinite(delayMs) || delayMs > DELAY_MS_MAX)
    throw new RangeError(`delayMs must be a finite number of at most ${DELAY_MS_MAX}, not ${inspect(delayMs)}`);
  const id = `${Date.now()}-${randomUUID()}`;
  // A job without a delay must not wait for a worker whose clock is behind.
  const dueMs = delayMs > 0 ? Date.now() + delayMs : 0;
  const job = { attempts: 0, dueMs, json: stringifyJson(data ?? null) };
  // Only the workers of raftkv 4.0.0 and earlier need the digit, by which they divide the jobs among themselves.
  transaction.set(`${todoPrefix(queue)}${randomInt(8)}:${id}`, encode(job));
  return id;
}

/**
 * Yields the jobs that have used up their attempts. They count toward the quota until you revive or delete them.
 * @param {RaftkvClient} store
 * @param {string} queue
 */
export async function* deadJobs(store, queue) {
  for await (const [key, { value }] of store.entries(deadPrefix(queue)))
    yield { key, id: idOf(key), json: decode(value).json };
}

/**
 * Gives a job from `deadJobs` a new set of attempts.
 * @param {RaftkvClient} store
 * @param {string} queue
 * @param {{ key: string }} job
 */
export async function revive(store, queue, { key }) {
  if (!key.startsWith(deadPrefix(queue))) throw new RangeError(`${key} is not a dead job of the queue ${queue}`);
  await store.transact(async (transaction) => {
    const value = await transaction.get(key);
    if (value === null) return;
    transaction.delete(key);
    transaction.set(
      todoPrefix(queue) + key.slice(deadPrefix(queue).length),
      encode({ ...decode(value), attempts: 0, dueMs: 0 }),
    );
  });
}

/**
 * Runs up to `concurrency` jobs at once with `handler(transaction, { id, data, attempt, signal })`. The job's `signal`
 * aborts at its timeout. After `options.signal` aborts, resolves once the running jobs have finished.
 * @template [Data=any]
 * @param {RaftkvClient} store
 * @param {string} queue
 * @param {Partial<typeof DEFAULTS> & { signal?: AbortSignal }} options
 * @param {Handler<Data>} handler
 */
export async function work(store, queue, { signal = store.closeSignal, ...options }, handler) {
  const worker = { ...DEFAULTS, ...options, store, queue, handler };
  checkOptions(options);
  if (typeof handler !== 'function') throw new TypeError('the handler must be a function');
  const failed = new AbortController();
  const stopped = AbortSignal.any([failed.signal, signal, store.closeSignal ?? signal]);
  const slotsPrefix = `job-locks:${keyPart(queue)}:slots:`;
  const self = slotsPrefix + randomUUID();
  const election = { ttlSeconds: worker.ttlSeconds, value: LABEL, signal: stopped };
  /** @param {unknown} error */
  const fail = (error) => stopped.aborted || failed.abort(error);
  try {
    // No job has this key. Deleting it shows that the worker may write jobs.
    await whenReachable(worker, stopped, (call) => store.delete(todoPrefix(queue), call));
    const jobs = await whenReachable(worker, stopped, (call) => store.follow(todoPrefix(queue), call));
    const slots = await whenReachable(worker, stopped, (call) => store.follow(slotsPrefix, call));
    const scheduler = startScheduler(worker, self, jobs, slots);
    const slotRuns = Array.from({ length: worker.concurrency }, (_, n) =>
      lead(store, `${self}:${n}`, election, ({ transact, signal }) =>
        runSlot({ ...worker, slot: `${self}:${n}:job`, scheduler, transact }, signal),
      ),
    );
    await Promise.all([scheduler.ended, ...slotRuns].map((run) => run.catch(fail)));
  } catch (error) {
    fail(error);
  }
  failed.signal.throwIfAborted();
}

/** @param {Record<string, any>} options */
function checkOptions(options) {
  for (const [name, value] of Object.entries(options)) {
    const range = RANGES.get(name);
    if (name === 'onError') {
      if (typeof value !== 'function') throw new TypeError('onError must be a function');
    } else if (range === undefined) {
      throw new TypeError(`${name} is not an option. Use ${Object.keys(DEFAULTS).join(', ')} or signal`);
    } else if (!(Number.isInteger(value) && value >= range.min && value <= range.max)) {
      throw new RangeError(`${name} must be a whole number from ${range.min} to ${range.max}, not ${inspect(value)}`);
    }
  }
}

/**
 * @template Result
 * @param {Worker} worker
 * @param {AbortSignal} signal
 * @param {(options: { signal: AbortSignal }) => Promise<Result>} call
 */
async function whenReachable(worker, signal, call) {
  while (true) {
    try {
      return await call({ signal });
    } catch (error) {
      const isOutage = error instanceof RaftkvError && ['NOT_DONE', 'OUTCOME_UNKNOWN'].includes(error.code);
      if (signal.aborted || !isOutage) throw error;
      worker.onError(error);
      await pause(ERROR_PAUSE_MS, signal);
    }
  }
}

/**
 * Runs one job after another while the slot's lock is held.
 * @param {Runner} runner
 * @param {AbortSignal} signal
 */
async function runSlot(runner, signal) {
  const { store, slot, scheduler, onError } = runner;
  // If this fails, the slot is stored again, or another worker deletes it.
  const withdraw = () => store.delete(slot, { signal: AbortSignal.timeout(ERROR_PAUSE_MS) }).catch(() => {});
  signal.addEventListener('abort', () => scheduler.wake(slot, null));
  while (!signal.aborted) {
    try {
      await store.set(slot, encodeSlot(), { signal });
      // A job that completes frees the slot in its own transaction. Anything else needs the write above.
      while (!signal.aborted) {
        const key = await scheduler.nextJob(slot);
        const job = key && (await claim(runner, key));
        if (!job || !(await complete(runner, key, job))) break;
      }
      // Without this, a mirror that lags would offer a finished job again and again.
      await scheduler.jobs.current();
    } catch (error) {
      if (signal.aborted) break;
      onError(error);
      // The other workers must not leave a job to a slot that pauses.
      await Promise.all([withdraw(), pause(ERROR_PAUSE_MS, signal)]);
    }
  }
  await withdraw();
}

/**
 * Counts an attempt and schedules the next one before the job runs. A job that crashes its worker would otherwise
 * repeat forever. Returns null if the job must not run.
 * @param {Runner} runner
 * @param {string} key
 */
function claim({ queue, attemptsMax, retryDelayMs, slot, scheduler, transact }, key) {
  return transact(async (transaction) => {
    const value = await transaction.get(key);
    const job = value === null ? null : decode(value);
    if (job === null || waitMsOf(job, attemptsMax) > 0) {
      // If the clock has gone back, no change would tell the scheduler that the job is no longer due.
      scheduler.updateJob(key);
      return null;
    }
    if (job.attempts > 0 && (await scheduler.isRunning(key))) return null;
    if (job.attempts >= attemptsMax) {
      transaction.delete(key);
      transaction.set(deadPrefix(queue) + key.slice(todoPrefix(queue).length), encode(job));
      return null;
    }
    // The jitter separates a job that crashes its worker from the jobs that happened to run beside it.
    const delayMs = Math.min(retryDelayMs * 2 ** job.attempts, RETRY_DELAY_MS_MAX) * (1 + Math.random());
    const attempted = { ...job, attempts: job.attempts + 1, dueMs: Date.now() + delayMs };
    transaction.set(key, encode(attempted));
    transaction.set(slot, encodeSlot(key));
    return attempted;
  });
}

/**
 * Runs the handler, and returns whether its transaction has committed. `transact` commits only while the slot's lock is
 * held, so a worker that was frozen in the middle of a job cannot complete it.
 * @param {Runner} runner
 * @param {string} key
 * @param {StoredJob} job
 */
function complete({ handler, timeoutMs, onError, slot, transact }, key, { attempts, json }) {
  const job = { id: idOf(key), attempt: attempts, signal: AbortSignal.timeout(timeoutMs) };
  /** @param {Transaction} transaction */
  const run = async (transaction) => {
    transaction.set(slot, encodeSlot());
    if ((await transaction.get(key)) === null) return true;
    transaction.delete(key);
    await handler(transaction, { ...job, data: parseJson(json) });
    return true;
  };
  // After a failure, the retry is already scheduled.
  return transact(run, { signal: job.signal }).catch((error) => {
    if (error?.code !== 'LOCK_LOST') onError(error, job);
    return false;
  });
}

/**
 * Returns 0 or less if the job is to be run or given up now.
 * @param {StoredJob} job
 * @param {number} attemptsMax
 */
const waitMsOf = (job, attemptsMax) => (job.attempts < attemptsMax ? job.dueMs - Date.now() : 0);

/**
 * Calls `update` for each change, in an order that is the same in every worker, however the mirror batches them.
 * @param {Subscription} mirror
 * @param {(key: string) => void} update
 */
async function forEachChange(mirror, update) {
  for await (const changes of mirror) {
    const writes = Array.from(changes, ([key, item]) => ({ key, unique: Number(item?.unique ?? 0) }));
    writes.sort((a, b) => a.unique - b.unique || (a.key < b.key ? -1 : 1));
    for (const { key } of writes) update(key);
  }
}

/**
 * Chooses the jobs of one worker, from mirrors of all jobs and all slots. If free slots raced for the oldest job, most
 * claims would conflict. So every worker pairs the first free slot with the first due job, the second with the second,
 * and so on, and claims only the jobs of its own slots. If two workers disagree, one of their claims just fails.
 * @param {Worker} worker
 * @param {string} self
 * @param {Subscription} jobs
 * @param {Subscription} slots
 */
function startScheduler({ store, attemptsMax }, self, jobs, slots) {
  const delayed = new Map(); // the timer of each job that is not due, so that such jobs slow nothing down
  const due = new Set(); // oldest first. A job can still be running when its retry is due
  const free = new Set(); // the free slots of all workers, longest free first
  const busy = new Map(); // the job of each other slot
  const waiting = new Map(); // for each free slot of this worker, the function that resolves its `nextJob`
  let late = new Set(); // the slots that had a job to claim at the last repair, and have not changed since
  let isAssigning = false;

  /** @param {string} key */
  function updateJob(key) {
    clearTimeout(delayed.get(key));
    delayed.delete(key);
    due.delete(key);
    const item = jobs.items.get(key);
    if (item === undefined) return;
    const waitMs = waitMsOf(decode(item.value), attemptsMax);
    if (waitMs > 0) delayed.set(key, setTimeout(updateJob, Math.min(waitMs, TIMER_MS_MAX), key));
    else due.add(key);
    assignSoon();
  }

  /** @param {string} slot */
  function updateSlot(slot) {
    if (!slot.endsWith(':job')) return;
    for (const collection of [free, busy, late]) collection.delete(slot);
    const key = slots.items.get(slot)?.value.toString().trimEnd();
    if (key === '') free.add(slot);
    else if (key !== undefined) busy.set(slot, key);
    assignSoon();
  }

  /** Returns the job of each free slot that gets one. */
  function pair() {
    const pairs = new Map();
    const running = new Set(busy.values());
    const freeSlots = free.values();
    for (const key of due) {
      if (pairs.size === free.size) break;
      if (!running.has(key)) pairs.set(freeSlots.next().value, key);
    }
    return pairs;
  }

  /** Lets both mirrors apply a transaction first, or the pairs would shift. */
  function assignSoon() {
    if (!isAssigning) setImmediate(assign);
    isAssigning = true;
  }

  function assign() {
    isAssigning = false;
    if (waiting.size === 0) return;
    for (const [slot, key] of pair()) {
      if (!wake(slot, key)) continue;
      free.delete(slot);
      busy.set(slot, key);
      // A job whose claim keeps failing must not block the jobs after it.
      if (due.delete(key)) due.add(key);
    }
  }

  /** @type {(slot: string, key: string | null) => boolean} Returns whether the slot was waiting. */
  function wake(slot, key) {
    waiting.get(slot)?.(key);
    return waiting.delete(slot);
  }

  function repair() {
    // Deleting the slot of a crashed worker releases its job. If that fails, the next repair tries again.
    for (const [slot, { unique }] of slots.items)
      if (!slots.items.has(lockOf(slot))) store.delete(slot, unique).catch(() => {});
    // A worker can hold its locks and claim nothing, as when it is frozen or may not read the jobs. Pair without it.
    const stalled = new Set([...late].map(ownerOf).filter((owner) => owner !== self));
    for (const slot of free) if (stalled.has(ownerOf(slot))) free.delete(slot);
    late = new Set(pair().keys());
    // A slot that someone has deleted would never get a job.
    for (const slot of waiting.keys()) if (!free.has(slot)) wake(slot, null);
    assignSoon();
  }

  const repairs = setInterval(repair, REPAIR_INTERVAL_MS);
  return {
    jobs,
    wake,
    updateJob,
    ended: Promise.all([forEachChange(jobs, updateJob), forEachChange(slots, updateSlot)]).finally(() => {
      for (const timer of [repairs, ...delayed.values()]) clearTimeout(timer);
    }),
    /** @type {(slot: string) => Promise<string | null>} The job's key, or null if the slot must be stored again. */
    nextJob(slot) {
      assignSoon();
      return new Promise((resolve) => waiting.set(slot, resolve));
    },
    /** @param {string} key */
    async isRunning(key) {
      await slots.current(); // the mirror may not show the slot of the job's last attempt yet
      return [...slots.items.values()].some(({ value }) => value.toString().trimEnd() === key);
    },
  };
}
