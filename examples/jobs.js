// Background jobs. This is an example to copy and adapt, not an API: see docs/guides/background-jobs.md.
//
// A job is an item. It is created in the transaction that makes it necessary, and deleted in the transaction that
// stores its results, so those writes commit exactly once. Anything else that a job does, such as sending email, can
// repeat.
//
//   jobs:<queue>:todo:<partition>:<id>   a job that is waiting or running
//   jobs:<queue>:dead:<partition>:<id>   a job that has used up its attempts
//   job-locks:<queue>:<partition>        the lock of the worker that runs the partition's jobs
//   job-workers:<queue>:<id>             a running worker
//
// Give `jobs:` a storage quota, and keep the other two prefixes outside it. If jobs filled the whole store, it would
// reject the workers' locks, and the queue would never drain.
import { randomInt, randomUUID } from 'node:crypto';
import { hostname } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { hold, keyPart, lead, parseJson, stringifyJson } from 'raftkv';

/** @import { Fenced, RaftkvClient, TransactionContext as Transaction } from 'raftkv' */
/** @typedef {Fenced<RaftkvClient>['transact']} Transact */
/** @typedef {{ attempts: number, dueMs: number, json: string }} StoredJob */
/** @typedef {{ id: string, attempt: number, signal: AbortSignal }} Attempt */
/**
 * @template Data
 * @typedef {(transaction: Transaction, job: Attempt & { data: Data }) => unknown} Handler
 */
/** @typedef {typeof DEFAULTS & { store: RaftkvClient, queue: string, handler: Handler<any> }} Worker */

/** Names the holder of a lock in `raftkv cli locks` and on the data page. */
const LABEL = `${hostname()} pid ${process.pid}`;

/**
 * How many workers can share a queue. Workers lock whole partitions, because most claims would conflict if they raced
 * for the oldest job. Stored keys contain the partition, and a worker never sees a job in a partition that it does not
 * know. So raise this in every worker before any producer, and lower it only while the queue is empty. To run more jobs
 * at once, use `jobsPerPartition` instead.
 */
const PARTITIONS = 8;
/** How long a worker waits after a request to the cluster has failed. */
const ERROR_PAUSE_MS = 1000;
/** Keeps the doubling retry delay useful. */
const RETRY_DELAY_MS_MAX = 3600 * 1000;
/** A timer does not notice when the clock jumps, as after a suspend, so it can make a job this late. */
const TIMER_MS_MAX = 60_000;
/** About 3,000 years. A job's due time must fit in 15 digits. */
const DELAY_MS_MAX = 1e14;

const DEFAULTS = {
  /** How many jobs run at once in each of the worker's partitions. You can change it at any time. */
  jobsPerPartition: 1,
  /** At most 999. */
  attemptsMax: 8,
  /** The time from the start of the first attempt to the second, at least. It doubles with each attempt. */
  retryDelayMs: 5000,
  /** An attempt fails after this long, so that a job that hangs does not block its partition. */
  timeoutMs: 60_000,
  /** How long a crashed or frozen worker keeps its partitions. */
  ttlSeconds: 10,
  /**
   * `job` is undefined for errors of the worker itself, which it also retries.
   * @type {(error: unknown, job?: Attempt) => void}
   */
  onError: (error, job) => console.error(job ? `job ${job.id}, attempt ${job.attempt}:` : 'job worker:', error),
};

/** @param {string} queue */
const todoPrefix = (queue) => `jobs:${keyPart(queue)}:todo:`;
/** @param {string} queue */
const deadPrefix = (queue) => `jobs:${keyPart(queue)}:dead:`;
/** @param {string} key */
const idOf = (key) => key.slice(key.lastIndexOf(':') + 1);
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

/**
 * Adds a job if the transaction commits, and returns its id. Jobs start roughly in the order of their creation.
 * @param {Transaction} transaction
 * @param {string} queue
 * @param {unknown} [data]
 * @param {{ delayMs?: number }} [options]
 */
export function enqueue(transaction, queue, data, { delayMs = 0 } = {}) {
  if (!Number.isFinite(delayMs) || delayMs > DELAY_MS_MAX)
    throw new RangeError(`delayMs must be a finite number of at most ${DELAY_MS_MAX}, not ${delayMs}`);
  const id = `${Date.now()}-${randomUUID()}`;
  // A job without a delay must not wait for a worker whose clock is behind.
  const dueMs = delayMs > 0 ? Date.now() + delayMs : 0;
  const job = { attempts: 0, dueMs, json: stringifyJson(data ?? null) };
  transaction.set(`${todoPrefix(queue)}${randomInt(PARTITIONS)}:${id}`, encode(job));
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
 * Runs a share of the queue's jobs with `handler(transaction, { id, data, attempt, signal })`. The job's `signal`
 * aborts at its timeout. After `options.signal` aborts, resolves once the running jobs have finished and the partitions
 * are released.
 * @template [Data=any]
 * @param {RaftkvClient} store
 * @param {string} queue
 * @param {Partial<typeof DEFAULTS> & { signal?: AbortSignal }} options
 * @param {Handler<Data>} handler
 */
export async function work(store, queue, options, handler) {
  const worker = { ...DEFAULTS, ...options, store, queue, handler };
  if (!(worker.attemptsMax >= 1 && worker.attemptsMax <= 999))
    throw new RangeError('attemptsMax must be from 1 to 999');
  if (!(Number.isInteger(worker.jobsPerPartition) && worker.jobsPerPartition >= 1))
    throw new RangeError('jobsPerPartition must be a whole number of at least 1');
  const failed = new AbortController();
  const stopped = AbortSignal.any([failed.signal, options.signal ?? store.closeSignal]);
  const prefix = `job-workers:${keyPart(queue)}:`;
  const self = prefix + randomUUID();
  const registration = await hold(store, self, '', { ttlSeconds: worker.ttlSeconds });
  /** The partitions that are assigned to this worker, each with the controller that gives it up. */
  const assigned = new Map();
  const running = new Set();

  /** @param {number} partition */
  function start(partition) {
    const controller = new AbortController();
    assigned.set(partition, controller);
    const run = runPartition(worker, partition, controller.signal)
      .catch((error) => failed.abort(error))
      .finally(() => running.delete(run));
    running.add(run);
  }

  /** @param {number} partition */
  function stop(partition) {
    assigned.get(partition)?.abort();
    assigned.delete(partition);
  }

  try {
    // Every worker deals the partitions out in the same way. While their lists differ, the locks decide.
    const workers = await store.follow(prefix, { signal: stopped });
    for await (const _changes of workers) {
      const keys = [...workers.items.keys()].sort();
      for (let partition = 0; partition < PARTITIONS; partition++) {
        if (keys[partition % keys.length] !== self) stop(partition);
        else if (!assigned.has(partition)) start(partition);
      }
    }
  } catch (error) {
    if (!stopped.aborted) throw error;
  } finally {
    for (const partition of assigned.keys()) stop(partition);
    // If the release fails, the registration expires.
    await Promise.allSettled([registration.release(), ...running]);
  }
  failed.signal.throwIfAborted();
}

/**
 * Runs the partition's jobs whenever this worker holds its lock.
 * @param {Worker} worker
 * @param {number} partition
 * @param {AbortSignal} unassigned
 */
async function runPartition(worker, partition, unassigned) {
  const { store, queue, ttlSeconds, onError } = worker;
  const lockKey = `job-locks:${keyPart(queue)}:${partition}`;
  await lead(store, lockKey, { ttlSeconds, value: LABEL, signal: unassigned }, async ({ transact, signal }) => {
    while (!signal.aborted) {
      try {
        await runDueJobs(worker, transact, `${todoPrefix(queue)}${partition}:`, signal);
      } catch (error) {
        if (!signal.aborted) onError(error);
        await pause(ERROR_PAUSE_MS, signal);
      }
    }
  });
}

/**
 * Returns 0 or less if the job is to be run or given up now.
 * @param {Worker} worker
 * @param {StoredJob} job
 */
function waitMsOf(worker, job) {
  return job.attempts < worker.attemptsMax ? job.dueMs - Date.now() : 0;
}

/**
 * Runs the jobs under `prefix` as they become due, until `signal` aborts. It reads a mirror, and so never polls. It
 * looks at a job only when the job changes or its timer fires, so the jobs that wait do not slow down the others.
 * @param {Worker} worker
 * @param {Transact} transact
 * @param {string} prefix
 * @param {AbortSignal} signal
 */
async function runDueJobs(worker, transact, prefix, signal) {
  const failed = new AbortController();
  const stopped = AbortSignal.any([signal, failed.signal]);
  const mirror = await worker.store.follow(prefix, { signal: stopped });
  // Each job is in one of these three.
  /** @type {Map<string, NodeJS.Timeout>} */
  const delayed = new Map();
  /** @type {Set<string>} */
  const due = new Set();
  /** @type {Map<string, Promise<void>>} */
  const running = new Map();
  // A new iterator for each job would have to step over the gaps that the earlier jobs have left in the set.
  const oldestDue = due.values();

  /** @param {string} key */
  function schedule(key) {
    clearTimeout(delayed.get(key));
    delayed.delete(key);
    due.delete(key);
    const item = mirror.items.get(key);
    if (item !== undefined && !running.has(key)) {
      const waitMs = waitMsOf(worker, decode(item.value));
      if (waitMs > 0) delayed.set(key, setTimeout(schedule, Math.min(waitMs, TIMER_MS_MAX), key));
      else due.add(key);
    }
    while (due.size > 0 && running.size < worker.jobsPerPartition && !stopped.aborted) {
      const next = /** @type {string} */ (oldestDue.next().value);
      due.delete(next);
      running.set(
        next,
        run(next).catch((error) => failed.abort(error)),
      );
    }
  }

  /** @param {string} key */
  async function run(key) {
    try {
      await runJob(worker, transact, key);
      // Without this, a mirror that lags would offer a finished job again and again.
      if (mirror.items.has(key)) await mirror.current();
    } catch (error) {
      if (!stopped.aborted) worker.onError(error);
      await pause(ERROR_PAUSE_MS, stopped);
    }
    running.delete(key);
    schedule(key);
  }

  try {
    for await (const changes of mirror) for (const key of [...changes.keys()].sort()) schedule(key);
    failed.signal.throwIfAborted();
  } finally {
    failed.abort();
    await Promise.all(running.values());
    for (const timer of delayed.values()) clearTimeout(timer);
  }
}

/**
 * Counts an attempt and schedules the next one before the job runs. A job that crashes its worker would otherwise
 * repeat forever. Returns null if the job must not run.
 * @param {Worker} worker
 * @param {Transact} transact
 * @param {string} key
 */
function recordAttempt(worker, transact, key) {
  return transact(async (transaction) => {
    const value = await transaction.get(key);
    const job = value === null ? null : decode(value);
    if (job === null || waitMsOf(worker, job) > 0) return null;
    if (job.attempts >= worker.attemptsMax) {
      transaction.delete(key);
      transaction.set(deadPrefix(worker.queue) + key.slice(todoPrefix(worker.queue).length), encode(job));
      return null;
    }
    // The jitter separates a job that crashes its worker from the jobs that happened to run beside it.
    const delayMs = Math.min(worker.retryDelayMs * 2 ** job.attempts, RETRY_DELAY_MS_MAX) * (1 + Math.random());
    const attempted = { ...job, attempts: job.attempts + 1, dueMs: Date.now() + delayMs };
    transaction.set(key, encode(attempted));
    return attempted;
  });
}

/**
 * `transact` is the leadership's, which commits only while the partition's lock is held. A worker that was frozen in the
 * middle of a job therefore cannot complete it.
 * @param {Worker} worker
 * @param {Transact} transact
 * @param {string} key
 */
async function runJob(worker, transact, key) {
  const recorded = await recordAttempt(worker, transact, key);
  if (recorded === null) return;
  const job = { id: idOf(key), attempt: recorded.attempts, signal: AbortSignal.timeout(worker.timeoutMs) };
  /** @param {Transaction} transaction */
  const complete = async (transaction) => {
    if ((await transaction.get(key)) === null) return;
    transaction.delete(key);
    await worker.handler(transaction, { ...job, data: parseJson(recorded.json) });
  };
  // A failure needs no write, because the retry is already scheduled.
  await transact(complete, { signal: job.signal }).catch((error) => {
    if (error?.code !== 'LOCK_LOST') worker.onError(error, job);
  });
}
