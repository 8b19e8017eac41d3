import { createHistogram, performance, type RecordableHistogram } from 'node:perf_hooks';
import { RaftkvError } from '../../../base/errors.ts';
import { refusedError } from '../../../client/nodes/outcomes.ts';
import type { LoadGenerator } from './generator.ts';
import { createSchedule } from './schedule.ts';
import type { Operation, Request, Workload } from './workload.ts';

/** Runs a benchmark in four stages: store the items, warm up, measure, and remove the items. */

export interface RunOptions {
  readonly workload: Workload;
  readonly warmupSeconds: number;
  readonly seconds: number;
  /** The maximum number of in-flight requests per connection. */
  readonly pipeline: number;
  /** Requests per second. Null means closed loop: each connection sends its next request when a reply arrives. */
  readonly rate: number | null;
  /** Ends the measurement early. */
  readonly signal: AbortSignal;
  readonly onProgress: (progress: Progress) => void;
}

export interface Progress {
  readonly stage: 'storing the items' | 'warming up' | 'measuring' | 'removing the items';
  /** The completed fraction of the stage, from 0 to 1. */
  readonly completedFraction: number;
  /** Replies received since the stage started. */
  readonly replyCount: number;
  readonly elapsedMs: number;
}

export interface OperationStats {
  /** Latencies of the requests that did not fail, in microseconds. */
  readonly latencies: RecordableHistogram;
  /** Requests whose item did not exist or, for `add`, already existed. */
  misses: number;
  errors: number;
}

export const emptyStats = (): OperationStats => ({ latencies: createHistogram(), misses: 0, errors: 0 });

/** The load generator's own resource usage during the measurement. */
interface GeneratorUsage {
  /** Event loop utilization, from 0 to 1. */
  readonly busyShare: number;
  readonly cpuSeconds: number;
}

export interface Measurement {
  readonly seconds: number;
  readonly operations: ReadonlyMap<Operation, OperationStats>;
  /** The number of failed requests by error message. */
  readonly errors: ReadonlyMap<string, number>;
  /** At a fixed rate: requests that were due but never sent because every pipeline was full. */
  readonly unsent: number;
  readonly generator: GeneratorUsage;
  /** False if some benchmark items could not be removed and will remain until they expire. */
  readonly isCleanedUp: boolean;
}

/** Per-connection pipeline limits, in requests and in bytes, while storing and removing the items. */
const SEQUENCE_DEPTH_MAX = 32;
const SEQUENCE_BYTES_MAX = 64 * 1024;
/** A stage is aborted after this long without any reply. Longer than a connection's reply timeout. */
const STALL_MS_MAX = 20_000;
const PROGRESS_INTERVAL_MS = 100;
/** Distinct error messages beyond this number are counted together as "other errors". */
const ERROR_KINDS_MAX = 10;

type TimedResult = Omit<Measurement, 'isCleanedUp'>;

/** @throws RaftkvError REQUEST_REFUSED if the items cannot be stored; NOT_DONE if aborted before the measurement */
export async function runBenchmark(generator: LoadGenerator, options: RunOptions): Promise<Measurement> {
  const { workload, warmupSeconds, seconds, signal } = options;
  let measured: TimedResult | null = null;
  const storeFailure = await runSequence(generator, 'storing the items', workload.setupRequests(), options, signal);
  if (storeFailure === null) {
    if (warmupSeconds > 0 && !signal.aborted) await runTimedPhase(generator, 'warming up', warmupSeconds, options);
    if (!signal.aborted) measured = await runTimedPhase(generator, 'measuring', seconds, options);
  }
  const removeFailure = await runSequence(generator, 'removing the items', workload.cleanupRequests(), options, null);
  if (measured !== null) return { ...measured, isCleanedUp: removeFailure === null };
  if (storeFailure === null || signal.aborted) throw new RaftkvError('NOT_DONE', 'stopped before the measurement');
  const error = refusedError(storeFailure);
  const remedy = error.reason === 'STORE_FULL' ? 'Reduce --keys or --value-bytes.' : error.remedy;
  throw new RaftkvError('REQUEST_REFUSED', `the benchmark items could not be stored: ${storeFailure}`, remedy, error);
}

/**
 * Sends each request once, and returns the first error reply or null. With a `signal`, the sequence stops on abort or
 * at the first failure; without one, it always sends every request.
 */
async function runSequence(
  generator: LoadGenerator,
  stage: Progress['stage'],
  requests: Iterator<Request>,
  { workload, onProgress }: RunOptions,
  signal: AbortSignal | null,
): Promise<string | null> {
  let failure: string | null = null;
  let replies = 0;
  const startMs = performance.now();
  const stop = () => generator.stop();
  const progress = setInterval(() => {
    onProgress({
      stage,
      completedFraction: replies / workload.itemCount,
      replyCount: replies,
      elapsedMs: performance.now() - startMs,
    });
  }, PROGRESS_INTERVAL_MS);
  let repliesBefore = 0;
  // With no open connection, no request can fail, so detect the stall separately.
  const stallCheck = setInterval(() => {
    if (replies === repliesBefore) {
      failure ??= 'no server is responding';
      stop();
    }
    repliesBefore = replies;
  }, STALL_MS_MAX);
  signal?.addEventListener('abort', stop);
  await generator.run({
    pipelineDepth: Math.max(1, Math.min(SEQUENCE_DEPTH_MAX, Math.floor(SEQUENCE_BYTES_MAX / workload.valueBytes))),
    nextRequest() {
      const { value, done } = requests.next();
      return done || signal?.aborted ? null : value;
    },
    onReply(_, outcome, line) {
      replies++;
      if (outcome !== 'error') return;
      failure ??= line;
      if (signal !== null) stop();
    },
  });
  signal?.removeEventListener('abort', stop);
  clearInterval(progress);
  clearInterval(stallCheck);
  return failure;
}

/** Runs the workload for `seconds` and records the latencies. */
async function runTimedPhase(
  generator: LoadGenerator,
  stage: Progress['stage'],
  seconds: number,
  { workload, pipeline, rate, signal, onProgress }: RunOptions,
): Promise<TimedResult> {
  const startMs = performance.now();
  const busyBefore = performance.eventLoopUtilization();
  const cpuBefore = process.cpuUsage();
  const schedule = rate === null ? null : createSchedule(rate, startMs);
  const operations = new Map(workload.operations.map((operation) => [operation, emptyStats()]));
  const errors = new Map<string, number>();
  let replies = 0;
  let result = { seconds, unsent: 0, generator: { busyShare: 0, cpuSeconds: 0 } };

  const stop = () => {
    const nowMs = performance.now();
    const { user, system } = process.cpuUsage(cpuBefore);
    const { utilization } = performance.eventLoopUtilization(busyBefore);
    result = {
      seconds: (nowMs - startMs) / 1000,
      unsent: schedule?.backlog(nowMs) ?? 0,
      generator: { busyShare: utilization, cpuSeconds: (user + system) / 1e6 },
    };
    generator.stop();
  };
  const end = setTimeout(stop, seconds * 1000);
  const progress = setInterval(() => {
    const elapsedMs = performance.now() - startMs;
    onProgress({ stage, completedFraction: elapsedMs / 1000 / seconds, replyCount: replies, elapsedMs });
  }, PROGRESS_INTERVAL_MS);
  signal.addEventListener('abort', stop);
  await generator.run({
    pipelineDepth: pipeline,
    nextRequest(nowMs) {
      const dueMs = schedule === null ? nowMs : schedule.claimNext(nowMs);
      return dueMs === null ? (schedule?.dueMs() ?? nowMs) : workload.next(dueMs);
    },
    onReply({ operation, startMs: sentMs }, outcome, line, nowMs) {
      replies++;
      const measured = operations.get(operation);
      if (measured === undefined) return;
      if (outcome !== 'error') {
        measured.latencies.record(Math.max(1, Math.round((nowMs - sentMs) * 1000)));
        if (outcome === 'miss') measured.misses++;
        return;
      }
      measured.errors++;
      const kind = errors.has(line) || errors.size < ERROR_KINDS_MAX ? line : 'other errors';
      errors.set(kind, (errors.get(kind) ?? 0) + 1);
    },
  });
  signal.removeEventListener('abort', stop);
  clearTimeout(end);
  clearInterval(progress);
  return { ...result, operations, errors };
}
