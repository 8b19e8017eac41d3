import type { Clock } from '../../../base/clock.ts';
import { isLogLine, type LineSource } from './node-output.ts';

/**
 * Chooses which `info` lines `raftkv spawn` shows in a terminal, so that they do not bury the banner. Warnings, errors
 * and output that is not a log line appear at once, except for warnings about non-members, which the banner explains.
 *
 *   starting   held back, and discarded if the cluster starts serving in time
 *   slow       shown in full, including the held lines, because they explain what the nodes are waiting for
 *   serving    shown as messages without their fields, except for those about individual peer connections
 *   stopping   only the spawner's own
 */
type Phase = 'starting' | 'slow' | 'serving' | 'stopping';

/** Longer than a healthy start takes on a busy machine, and about as long as a user waits without news. */
const QUIET_START_MS_MAX = 10_000;
/** Bounds memory use. A healthy start logs about ten lines per node. */
const HELD_LINES_MAX = 1_000;

interface TerminalLogOptions {
  readonly clock: Clock;
  /** Whether to show every line unchanged. A function, because the log level can be reloaded. */
  isVerbose(): boolean;
  show(line: string, source: LineSource): void;
}

type LogRecord = Readonly<Record<string, unknown>>;

export class TerminalLog {
  readonly #options: TerminalLogOptions;
  readonly #held: [string, LineSource][] = [];
  readonly #cancelTimeout: () => void;
  #phase: Phase = 'starting';
  /** The non-members that a hidden warning has named. The members' refusals to connect to them are hidden too. */
  readonly #nonMemberIds = new Set<number>();

  constructor(options: TerminalLogOptions) {
    this.#options = options;
    this.#cancelTimeout = options.clock.after(QUIET_START_MS_MAX, () => this.enter('slow'));
  }

  enter(phase: Exclude<Phase, 'starting'>): void {
    this.#phase = phase;
    this.#cancelTimeout();
    const held = this.#held.splice(0);
    if (phase === 'slow') for (const [line, source] of held) this.#options.show(line, source);
  }

  write(line: string, source: LineSource): void {
    const { show, isVerbose } = this.#options;
    const record = isVerbose() ? null : parseRecord(line);
    if (record !== null && this.#absorbNonMemberWarning(record, source)) return;
    if (record === null || this.#phase === 'slow') show(line, source);
    else if (record['level'] !== 'info') show(source.nodeId === 0 ? summarize(record) : line, source);
    else if (this.#phase === 'starting') this.#hold(line, source);
    else if (source.nodeId === 0 || (this.#phase === 'serving' && !isAboutConnection(record)))
      show(summarize(record), source);
  }

  #absorbNonMemberWarning({ nonMembers, refusal, claimedPeer }: LogRecord, { nodeId }: LineSource): boolean {
    const isList = Array.isArray(nonMembers);
    if (isList) for (const id of nonMembers) this.#nonMemberIds.add(id);
    // A member logs whom it refused, and a non-member logs that it was refused.
    return isList || (refusal === 'unknownPeer' && this.#nonMemberIds.has(Number(claimedPeer ?? nodeId)));
  }

  #hold(line: string, source: LineSource): void {
    this.#held.push([line, source]);
    if (this.#held.length >= HELD_LINES_MAX) this.enter('slow');
  }
}

function parseRecord(line: string): LogRecord | null {
  try {
    return isLogLine(line) ? JSON.parse(line) : null;
  } catch {
    return null;
  }
}

/** One restart produces these lines for every peer, from both ends. */
function isAboutConnection(record: LogRecord): boolean {
  return 'connected' in record;
}

/** The fields worth their space in an 80-column line, and their labels. */
const FIELD_LABELS = { nodePid: 'pid ', peer: 'peer ', term: 'term ', signal: '', exitCode: 'status ' };

/** Returns a log line with a message such as `node 2 started (pid 4711)`, and no fields other than an error. */
function summarize(record: LogRecord): string {
  const { level, time, msg, err } = record;
  const details = Object.entries(FIELD_LABELS).flatMap(([name, label]) =>
    name in record ? [`${label}${record[name]}`] : [],
  );
  return JSON.stringify({ level, time, err, msg: details.length === 0 ? msg : `${msg} (${details.join(', ')})` });
}
