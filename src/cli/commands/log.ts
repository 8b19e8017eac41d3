import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { formatCountWithNoun } from '../../base/format.ts';
import { printable, printableLines } from '../../base/printable.ts';
import {
  BATCH_HEADER_BYTES,
  CLOCK_BATCH_PROPOSER_ID,
  COMMAND_HEADER_BYTES,
  REGISTRATION_SEQUENCE,
  readBatchHeader,
} from '../../kv/operations/batch.ts';
import { CommandReader } from '../../kv/operations/command-reader.ts';
import { Op } from '../../kv/operations/operations.ts';
import { type NodeCopies, surveyNode } from '../../offline/copies.ts';
import { readOnlyDisk, withNodeStopped } from '../../offline/directory.ts';
import { type Examination, examineNode } from '../../offline/examination.ts';
import { decodeConfiguration } from '../../raft/state/configuration.ts';
import { digestOf, ENTRY_HEADER_BYTES, readClusterLevel } from '../../raft/state/entry.ts';
import type { Entry } from '../../raft/state/types.ts';
import { DAMAGED_DIRECTORY } from '../../storage/damaged.ts';
import type { Disk } from '../../storage/disk/disk.ts';
import { copyAsJson, describeOrigin, describeOtherCluster } from '../files/data-copies.ts';
import { waitForReader } from '../terminal/backpressure.ts';
import {
  EXIT_FAILURE,
  EXIT_OK,
  exitWhenOutputCloses,
  jsonText,
  keyText,
  print,
  printBytes,
  UsageError,
} from '../terminal/output.ts';
import { readWithProgress } from '../terminal/read-progress.ts';
import { writeOutputInBackground } from '../terminal/standard-streams.ts';

/** `raftkv log dump` and `raftkv log verify`: read-only inspection of a stopped node's data directory. */

export interface LogDumpOptions {
  /** The range of log indexes to print, inclusive. */
  readonly from?: number;
  readonly to?: number;
  readonly json: boolean;
}

/** Commands shown per entry in text output. Any others are only counted. */
const COMMANDS_SHOWN_MAX = 4;
/** Output is flushed in chunks of this size, because per-entry writes are slow. */
const OUTPUT_BYTES_MAX = 1024 * 1024;

interface CommandSummary {
  readonly op: string;
  readonly key: string;
  readonly valueBytes: number;
  /** The user who sent the command; absent if the log does not record one. */
  readonly author?: string;
}

const OP_NAMES = new Map<number, string>(Object.entries(Op).map(([name, code]) => [code, name]));

/** A reader that needs longer for one batch is a pager, or has stalled. */
const READER_WAIT_MS_MAX = 1_000;

/**
 * `onEntry` cannot wait, but the log is read in batches, and each batch opens its file. The node cannot start until all
 * is read, so once the reader is late, the rest of the output is kept in memory. Snapshots bound the log's size.
 */
function diskPacedByReader(): Disk {
  let isReaderLate = false;
  return {
    ...readOnlyDisk,
    async open(...args) {
      if (!isReaderLate) {
        const timeout = AbortSignal.timeout(READER_WAIT_MS_MAX);
        await waitForReader(timeout);
        isReaderLate = timeout.aborted;
      }
      return readOnlyDisk.open(...args);
    },
  };
}

/**
 * Prints the log entries.
 * @throws RaftkvError WAL_DAMAGED, after printing the entries that precede the corruption; any error of `examineNode`
 */
export async function logDumpCommand(directory: string, options: LogDumpOptions): Promise<void> {
  const { from = 1, to = Number.POSITIVE_INFINITY, json } = options;
  if (from > to) throw new UsageError(`--from (${from}) is greater than --to (${to})`);
  exitWhenOutputCloses();
  writeOutputInBackground();
  // Unlike strings, buffers do not count toward the heap's limit while they wait for the reader.
  const flush = (text: string) => printBytes(Buffer.from(printableLines(text)));
  let buffered = '';
  const onEntry = (entry: Entry) => {
    if (entry.index < from || entry.index > to) return;
    buffered += `${json ? JSON.stringify(describeEntry(entry)) : formatEntry(entry)}\n`;
    if (buffered.length < OUTPUT_BYTES_MAX) return;
    flush(buffered);
    buffered = '';
  };
  const { findings } = await withNodeStopped(directory, () =>
    examineNode({ disk: diskPacedByReader(), directory, skipsSnapshotChunks: true, onEntry }),
  );
  flush(buffered);
  const fault = findings.find((finding) => finding.fault?.code === 'WAL_DAMAGED')?.fault;
  if (fault !== null && fault !== undefined) {
    throw new RaftkvError(
      fault.code,
      fault.message,
      'Run `raftkv log verify` for a full report of the corruption.',
      fault,
    );
  }
}

function describeEntry(dumped: Entry): object {
  const { index, term, kind, bytes } = dumped;
  const entry = { index, term, kind, bytes: bytes.length, digest: digestTextOf(dumped) };
  if (kind === 'configuration') return { ...entry, configuration: decodeConfiguration(bytes, ENTRY_HEADER_BYTES) };
  if (kind === 'noop') return entry;
  if (kind === 'level') return { ...entry, level: readClusterLevel(dumped) };
  const { timeMs, proposer, sessionId, sequence } = readBatchHeader(bytes, ENTRY_HEADER_BYTES);
  if (isProposerRegistration(proposer, sequence)) return { ...entry, timeMs, proposer, incarnation: sessionId };
  return { ...entry, timeMs, proposer, sessionId, sequence, commands: summarizeCommands(bytes) };
}

function formatEntry(entry: Entry): string {
  const { index, term, kind, bytes } = entry;
  return `${index}  term ${term}  ${kind}  ${bytes.length} bytes  digest ${digestTextOf(entry)}${formatEntryDetails(entry)}`;
}

/** Formats an entry's chained digest. Two logs have the same digest at an index only if they match up to that index. */
function digestTextOf(entry: Entry): string {
  return digestOf(entry).toString(16).padStart(8, '0');
}

function formatEntryDetails(entry: Entry): string {
  const { kind, bytes } = entry;
  if (kind === 'noop') return '';
  if (kind === 'level') return `  raises the level of the cluster to ${readClusterLevel(entry)}`;
  if (kind === 'configuration') {
    const { voters, votersOutgoing, learners } = decodeConfiguration(bytes, ENTRY_HEADER_BYTES);
    const parts = [`voters ${voters.join(',')}`];
    if (votersOutgoing.length > 0) parts.push(`outgoing ${votersOutgoing.join(',')}`);
    if (learners.length > 0) parts.push(`learners ${learners.join(',')}`);
    return `  ${parts.join('; ')}`;
  }
  const { timeMs, proposer, sessionId, sequence } = readBatchHeader(bytes, ENTRY_HEADER_BYTES);
  const time = new Date(timeMs).toISOString();
  if (proposer === CLOCK_BATCH_PROPOSER_ID) return `  ${time}  time only`;
  if (isProposerRegistration(proposer, sequence))
    return `  ${time}  node ${proposer} incarnation ${sessionId} begins a session`;
  const commands = summarizeCommands(bytes);
  const shown = commands.slice(0, COMMANDS_SHOWN_MAX).map(({ op, key, valueBytes, author }) => {
    const value = valueBytes === 0 ? '' : ` (${valueBytes} bytes)`;
    return `${op}${key === '' ? '' : ` ${quoteIfNeeded(key)}`}${value}${author === undefined ? '' : ` by ${quoteIfNeeded(author)}`}`;
  });
  const more = commands.length - shown.length;
  const rest = more > 0 ? `, and ${more} more` : '';
  return `  ${time}  node ${proposer} session ${sessionId} batch ${sequence}  ${shown.join(', ')}${rest}`;
}

/** Keys and user names may contain control characters, which must be escaped before they reach a terminal. */
function quoteIfNeeded(text: string): string {
  return /^[!-~]+$/.test(text) ? text : JSON.stringify(text);
}

function isProposerRegistration(proposer: number, sequence: number): boolean {
  return proposer !== CLOCK_BATCH_PROPOSER_ID && sequence === REGISTRATION_SEQUENCE;
}

function summarizeCommands(bytes: Buffer): CommandSummary[] {
  const reader = new CommandReader();
  const commands: CommandSummary[] = [];
  let offset = ENTRY_HEADER_BYTES + BATCH_HEADER_BYTES;
  while (offset + COMMAND_HEADER_BYTES <= bytes.length) {
    offset = reader.read(bytes, offset);
    const op = OP_NAMES.get(reader.op) ?? `op ${reader.op}`;
    const command = { op, key: keyText(reader.key(bytes)), valueBytes: reader.valueLength };
    const author = reader.author.name;
    commands.push(author === null ? command : { ...command, author });
    // A transaction's value contains its commands in the same encoding, so continue reading inside it.
    if (reader.op === Op.transaction) offset = reader.valueStart;
  }
  return commands;
}

/** Verifies every file and returns the exit code: success if all are intact. @throws RaftkvError see `examineNode` */
export async function logVerifyCommand(directory: string, { json }: { readonly json: boolean }): Promise<number> {
  const report = await withNodeStopped(directory, () =>
    readWithProgress(directory, async (disk): Promise<VerifyReport> => {
      const examination = await examineNode({ disk, directory });
      const damaged = join(directory, DAMAGED_DIRECTORY);
      const damagedDirectory = existsSync(damaged) ? damaged : null;
      return { directory, damagedDirectory, ...examination, ...(await surveyNode(disk, directory, examination)) };
    }),
  );
  print(json ? describeAsJson(report) : describeAsText(report));
  return report.findings.some(({ fault }) => fault !== null) ? EXIT_FAILURE : EXIT_OK;
}

interface VerifyReport extends Examination, NodeCopies {
  readonly directory: string;
  /** Null if the node has never set files aside. */
  readonly damagedDirectory: string | null;
}

function describeAsText(report: VerifyReport): string {
  const { findings, meta, snapshots, log } = report;
  const lines: string[] = [];
  if (meta !== null) {
    const lifecycle = meta.lifecycle === 'normal' ? 'normal' : `${meta.lifecycle}, without a vote`;
    const identity = meta.clusterId === '' ? 'no cluster id yet' : `cluster id ${meta.clusterId}`;
    lines.push(
      `meta       ok: node ${meta.nodeId} of cluster ${printable(meta.clusterName)}, ${identity}, ${lifecycle}`,
    );
  }
  for (const { index, term, items, byteLength } of snapshots) {
    lines.push(
      `snapshot   ok: up to entry ${index} of term ${term}, ${formatCountWithNoun(items ?? 0, 'item')}, ${byteLength} bytes`,
    );
  }
  if (log !== null) {
    const { firstIndex, lastIndex, lastTerm, report } = log;
    const range = lastIndex < firstIndex ? `empty, after entry ${lastIndex}` : `entries ${firstIndex} to ${lastIndex}`;
    const torn =
      report.tornBytes > 0
        ? `; an incomplete last write of ${report.tornBytes} bytes, which the next start truncates`
        : '';
    lines.push(
      `log        ok: ${range}, the last of term ${lastTerm}, in ${formatCountWithNoun(report.segments, 'file')}${torn}`,
    );
  }
  const faults = findings.flatMap(({ fault }) => (fault === null ? [] : [fault]));
  for (const { code, message } of faults) lines.push(`DAMAGED    ${message} (${code})`);
  for (const note of notesOf(report)) lines.push(`note       ${note}`);
  return `${lines.join('\n')}\n\n${verdictOf(report)}\n`;
}

function notesOf({ directory, damagedDirectory, meta, log, latest, ofOtherClusters }: VerifyReport): string[] {
  const notes: string[] = [];
  const isSetAside = latest !== null && latest.directory !== directory;
  if (latest !== null) {
    if (isSetAside || meta === null || latest.index !== log?.lastIndex || latest.term !== log.lastTerm)
      notes.push(`the node's intact data ends with entry ${latest.index} of term ${latest.term}`);
    if (isSetAside) notes.push(`that data is in ${latest.directory}; keep it, because \`raftkv recover\` needs it`);
    notes.push(...describeOrigin(latest, meta));
  }
  if (!isSetAside && damagedDirectory !== null) notes.push(`files that the node set aside are in ${damagedDirectory}`);
  return [...notes, ...ofOtherClusters.map((copy) => `${describeOtherCluster(copy)}, which does not count here`)];
}

function verdictOf({ directory, damagedDirectory, findings, latest }: VerifyReport): string {
  if (findings.some(({ fault }) => fault !== null)) {
    return (
      'Nothing was changed. If a majority of the nodes is intact, this node repairs itself when it starts. Otherwise, `raftkv recover` continues with the ' +
      'remaining data. See docs/guides/troubleshooting.md, "A disk was lost or corrupted".'
    );
  }
  if (latest !== null && latest.directory !== directory)
    return 'The current files are intact, but the node has set aside later data. Compare nodes by the notes.';
  if (latest === null && damagedDirectory !== null)
    return 'The current files are intact, but the node has no usable data of its cluster. Prefer any node that has some.';
  return 'All files are intact.';
}

function describeAsJson(report: VerifyReport): string {
  const { directory, damagedDirectory, findings, meta, snapshots, log, latest, ofOtherClusters } = report;
  const parts = findings.map(({ path, fault }) =>
    fault === null ? { path, ok: true } : { path, ok: false, code: fault.code, error: fault.message },
  );
  const shown = snapshots.map(({ configuration: _, ...snapshot }) => snapshot);
  const ok = parts.every((part) => part.ok);
  const otherClusters = ofOtherClusters.map((copy) => copyAsJson(copy, meta));
  const copies = { latest: latest && copyAsJson(latest, meta), otherClusters };
  return jsonText({ directory, ok, parts, meta, snapshots: shown, log, ...copies, damagedDirectory });
}
