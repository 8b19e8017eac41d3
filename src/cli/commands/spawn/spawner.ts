import { fork } from 'node:child_process';
import type { Readable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import { thisPlatform } from '../../../base/platform.ts';
import { printable } from '../../../base/printable.ts';
import type { Config } from '../../../config/schema.ts';
import { SPAWNER_VARIABLE } from '../../../node/messages.ts';
import { SpawnedCluster, type StartupListener } from './spawned-cluster.ts';
import { type ChildId, childFields, Supervisor } from './supervisor.ts';

/**
 * Runs every node of a cluster as a child process, and merges their output. Nodes report their state over the IPC
 * channel, so the spawner does not poll. A node exits when its channel closes, so none outlives the spawner, even after
 * kill -9. If the configuration has an `archive`, the archiver runs as one more child.
 */
interface SpawnerOptions {
  readonly config: Config;
  /** The script that runs one node or the archiver. `argumentsFor` supplies its arguments. */
  readonly script: string;
  readonly argumentsFor: (nodeId: ChildId) => readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
  readonly unknownIds?: Set<number> | undefined;
  onLine(line: string, source: LineSource): void;
  /** Called once, when the cluster starts serving. */
  onServing(view: SpawnedCluster): void;
  onMajorityUnlisted: StartupListener['onMajorityUnlisted'];
  /** Called whenever no node is running. */
  onAllDown?(): void;
  /** Called when every node has failed repeatedly without ever opening its ports. */
  onAllFailedToStart(): void;
}

export interface Spawner {
  /** Tells every node to reload its passwords and certificates. */
  reload(): void;
  /** Stops all nodes gracefully. Resolves once all have exited, to true if every exit was clean. */
  stop(): Promise<boolean>;
  /** Kills all nodes. */
  kill(): void;
}

export function startSpawner(options: SpawnerOptions): Spawner {
  const { config, clock, logger } = options;
  const onChange = () => {
    view.checkServing();
    if (supervisors.every(({ pid }) => pid === undefined)) options.onAllDown?.();
    if (supervisors.every(({ cannotStart }) => cannotStart)) options.onAllFailedToStart();
  };
  const nodes = new Map(
    config.nodes.map(({ id: nodeId }) => {
      const fork = () => forkNode(options, nodeId);
      return [nodeId, new Supervisor({ nodeId, clock, logger, fork, onChange })];
    }),
  );
  const supervisors = [...nodes.values()];
  const listener = { onServing: () => options.onServing(view), onMajorityUnlisted: options.onMajorityUnlisted };
  const view: SpawnedCluster = new SpawnedCluster(nodes, clock, listener, options.unknownIds);
  const archiver =
    config.archive &&
    new Supervisor({ nodeId: 'archiver', clock, logger, fork: () => forkNode(options, 'archiver'), onChange() {} });
  const children = archiver ? [...supervisors, archiver] : supervisors;
  for (const child of children) child.start();
  return {
    reload() {
      for (const child of children) child.reload();
    },
    async stop() {
      view.close();
      for (const child of children) child.disableRestart();
      // The archiver goes first, because it needs the nodes to fetch the last entries.
      const isArchiverClean = archiver === undefined || (await archiver.stop());
      // Stop all nodes at once, so that there is still a quorum to complete pending requests.
      const clean = await Promise.all(supervisors.map((supervisor) => supervisor.stop()));
      return isArchiverClean && clean.every(Boolean);
    },
    kill() {
      for (const child of children) child.kill();
    },
  };
}

/** Keeps SIGUSR1 from starting the inspector even before the node has installed its handlers (Node.js 22.14+). */
const NO_DEBUGGER = '--disable-sigusr1';
const DEBUGGER_ARGUMENTS = process.allowedNodeEnvironmentFlags.has(NO_DEBUGGER) ? [NO_DEBUGGER] : [];

function forkNode({ script, argumentsFor, onLine }: SpawnerOptions, nodeId: ChildId) {
  const child = fork(script, [...argumentsFor(nodeId)], {
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    env: { ...process.env, [SPAWNER_VARIABLE]: '1' },
    detached: thisPlatform.killsChildrenOnExit,
    execArgv: [...process.execArgv, ...DEBUGGER_ARGUMENTS],
  });
  for (const stream of ['stdout', 'stderr'] as const) {
    const readable = child[stream];
    if (readable !== null) forEachLine(readable, (line) => onLine(line, { nodeId, stream }));
  }
  return child;
}

/**
 * The rest of this file merges the nodes' output into the spawner's stdout.
 *
 *   JSON log lines → on a terminal: `node 1 | 12:04:05.123 INFO: serving`
 *                  → otherwise: unchanged, since they already include the node id
 *   other output   → prefixed, or wrapped in JSON (a crash of Node.js itself prints plain text)
 */

/** Longer lines are split, so that a node cannot exhaust the spawner's memory. */
const LINE_CHARACTERS_MAX = 64 * 1024;

/** Formats one line of a node's output for printing, including the trailing newline. */
export type LineFormat = (line: string, source: LineSource) => string;

export interface LineSource {
  /** 0 for the spawner itself. */
  readonly nodeId: ChildId;
  readonly stream: 'stdout' | 'stderr';
}

/** Calls `onLine` for each line of a stream, including an unterminated last line. */
export function forEachLine(stream: Readable, onLine: (line: string) => void): void {
  const decoder = new StringDecoder('utf8');
  let partialLine = '';
  stream.on('data', (chunk: Buffer) => {
    const lines = (partialLine + decoder.write(chunk)).split('\n');
    partialLine = lines.pop() ?? '';
    for (const line of lines) onLine(line);
    while (partialLine.length > LINE_CHARACTERS_MAX) {
      onLine(partialLine.slice(0, LINE_CHARACTERS_MAX));
      partialLine = partialLine.slice(LINE_CHARACTERS_MAX);
    }
  });
  stream.on('end', () => {
    partialLine += decoder.end();
    if (partialLine !== '') onLine(partialLine);
    partialLine = '';
  });
}

/** Formats output as one JSON object per line. */
export const jsonFormat: LineFormat = (line, { nodeId, stream }) => {
  if (isLogLine(line)) return `${line}\n`;
  return `${JSON.stringify({ level: stream === 'stderr' ? 'error' : 'info', ...childFields(nodeId), stream, msg: line })}\n`;
};

/** Formats output for a terminal. `pretty` renders a JSON log line; `prefix` returns the node's colored label. */
export function prettyFormat(pretty: (line: string) => string, prefix: (nodeId: ChildId) => string): LineFormat {
  return (line, { nodeId }) => {
    const text = isLogLine(line) ? pretty(line) : `${printable(line)}\n`;
    const mark = prefix(nodeId);
    return `${text.trimEnd().replaceAll(/^/gm, () => mark)}\n`;
  };
}

export function isLogLine(line: string): boolean {
  return line.startsWith('{"level":') && line.endsWith('}');
}
