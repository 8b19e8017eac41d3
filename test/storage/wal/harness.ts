import { type Clock, systemClock } from '../../../src/base/clock.ts';
import type { RaftkvError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import type { Disk } from '../../../src/storage/disk/disk.ts';
import type { LogBase, RecoveryReport, Wal } from '../../../src/storage/wal/types.ts';
import { openWal, type WalLimits } from '../../../src/storage/wal/wal.ts';
import { seededRandom } from '../../support/random.ts';

/** Small enough that a handful of entries rolls a segment over. */
export const SMALL: Partial<WalLimits> = {
  walSegmentBytes: 16 * 1024,
  walBlockBytesMax: 4 * 1024,
  walEntryBytesMax: 8 * 1024,
  walFirstFillBytes: 4 * 1024,
  walFillAheadBytes: 8 * 1024,
  walFillStepBytes: 2 * 1024,
};

/** The open log, and what recovery found in it. */
export interface Opened {
  readonly wal: Wal;
  readonly report: RecoveryReport;
  /** In index order, starting at `wal.firstIndex` as of startup. */
  readonly entries: Buffer[];
  readonly hardState: Buffer | null;
  /** The last log reset. */
  readonly reset: LogBase | null;
  readonly fatal: RaftkvError[];
  /** Each change of `wal.full`. */
  readonly full: boolean[];
}

/** Optional overrides for opening the log in a test. */
export interface OpenOptions {
  readonly limits?: Partial<WalLimits>;
  readonly directory?: string;
  readonly mustExist?: boolean;
  readonly clusterName?: string;
  readonly begin?: LogBase;
  readonly onDamage?: ((error: RaftkvError) => Promise<string>) | null;
  readonly clock?: Clock;
  /** The format version for new segments. Defaults to 1. */
  readonly version?: () => number;
  /** Called with each entry and hard state that is read; may throw. */
  readonly check?: (bytes: Buffer) => void;
}

export const NO_SNAPSHOT: LogBase = { index: 0, term: 0 };

export async function open(disk: Disk, choices: OpenOptions = {}): Promise<Opened> {
  const { limits = SMALL, directory = '/node/wal', mustExist = false, clusterName = 'test' } = choices;
  const { begin = NO_SNAPSHOT, onDamage = null, clock = systemClock, version = () => 1, check = () => {} } = choices;
  let base = 0;
  let entries: Buffer[] = [];
  const fatal: RaftkvError[] = [];
  const full: boolean[] = [];
  let hardState: Buffer | null = null;
  let reset: LogBase | null = null;
  const { wal, report } = await openWal({
    disk,
    clock,
    directory,
    clusterName,
    mustExist,
    onDamage,
    random: seededRandom(1),
    onFatal: (error) => fatal.push(error),
    onFull: (isFull) => full.push(isFull),
    logger: silentLogger,
    version,
    newSink: async () => {
      base = -1;
      entries = [];
      hardState = null;
      reset = null;
      return {
        snapshotBase: begin,
        onLogReset(index, term) {
          base = index;
          entries = [];
          reset = { index, term };
        },
        onEntry(index, bytes) {
          check(bytes);
          if (base < 0 || index <= base) {
            base = index - 1;
            entries = [];
          }
          if (index > base + entries.length + 1) throw new Error(`entry ${index} came after ${base + entries.length}`);
          entries.length = index - base - 1;
          entries.push(Buffer.from(bytes));
        },
        onHardState(bytes) {
          check(bytes);
          hardState = Buffer.from(bytes);
        },
      };
    },
    limits,
  });
  if (entries.length > 0 && (wal.firstIndex !== base + 1 || wal.lastIndex !== base + entries.length)) {
    const told = `was told ${base + 1} to ${base + entries.length}`;
    throw new Error(`${told} of a log of ${wal.firstIndex} to ${wal.lastIndex}`);
  }
  return { wal, report, entries, hardState, reset, fatal, full };
}

/** Appends after the last entry, or from `firstIndex`, and waits until it is durable. */
export function append(
  wal: Wal,
  entries: readonly Buffer[],
  choices: { reset?: LogBase; firstIndex?: number; hardState?: Buffer | null } = {},
): Promise<void> {
  const { reset = null, hardState = null } = choices;
  const { firstIndex = (reset?.index ?? wal.lastIndex) + 1 } = choices;
  return new Promise((resolve) => wal.append({ reset, hardState, firstIndex, entries, done: resolve }));
}

/** `count` entries of a few hundred bytes that all differ. */
export function someEntries(count: number, seed = 1, bytesMax = 600): Buffer[] {
  const random = seededRandom(seed);
  return Array.from({ length: count }, () => {
    const bytes = Buffer.alloc(1 + Math.floor(random() * bytesMax));
    for (let i = 0; i < bytes.length; i++) bytes[i] = Math.floor(random() * 256);
    return bytes;
  });
}

/** Returns the RaftkvError that a promise rejects with, and fails the test otherwise. */
export async function errorOf(work: Promise<unknown>): Promise<RaftkvError> {
  try {
    await work;
  } catch (error) {
    return error as RaftkvError;
  }
  throw new Error('no error came');
}

/** Waits until all ready callbacks have run. */
export function waitUntilIdle(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

/** Returns the result of the work, or null if the disk hangs first. */
export async function unlessStopped<T>(work: Promise<T>, isStopped: () => boolean): Promise<T | null> {
  let isDone = false;
  const untilStopped = async () => {
    while (!isDone && !isStopped()) await waitUntilIdle();
    await waitUntilIdle();
    return null;
  };
  return Promise.race([work, untilStopped()]).finally(() => {
    isDone = true;
  });
}

/** Converts entries to strings, which compare quickly and give readable failures. */
export function texts(entries: readonly Buffer[]): string[] {
  return entries.map((bytes) => bytes.toString('latin1'));
}
