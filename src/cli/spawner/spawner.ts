import { fork } from 'node:child_process';
import type { Readable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import type { Clock } from '../../base/clock.ts';
import { type Logger, printable } from '../../base/logger.ts';
import type { Config } from '../../config/schema.ts';
import { SpawnedCluster } from './spawned-cluster.ts';
import { Supervisor } from './supervisor.ts';

/**
 * All nodes of a cluster as processes of this machine.
 *
 *   spawner ⇄ IPC channel ⇄ node 1 … n     readiness is told, not asked for
 *           ← their output ←
 *
 * A node ends when its channel closes, so none outlives the spawner, not even after kill -9.
 */
interface SpawnerOptions {
  readonly config: Config;
  /** The script that runs one node, and its arguments. */
  readonly script: string;
  readonly argumentsFor: (nodeId: number) => readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
  onLine(line: string, source: LineSource): void;
  /** Once, when the cluster serves. */
  onServing(view: SpawnedCluster): void;
  /** No node has ever listened, and each has failed again and again. */
  onAllFailedToStart(): void;
}

export interface Spawner {
  /** Has every node read its passwords and certificates again. */
  reload(): void;
  /** Stops all nodes gracefully. Resolves when all have ended: true if each ended by itself, with 0. */
  stop(): Promise<boolean>;
  /** Kills all nodes. */
  kill(): void;
}

export function startSpawner(options: SpawnerOptions): Spawner {
  const { config, clock, logger } = options;
  const onChange = () => {
    view.checkServing();
    if (supervisors.every(({ cannotStart }) => cannotStart)) options.onAllFailedToStart();
  };
  const nodes = new Map(
    config.nodes.map(({ id: nodeId }) => {
      const fork = () => forkNode(options, nodeId);
      return [nodeId, new Supervisor({ nodeId, clock, logger, fork, onChange })];
    }),
  );
  const supervisors = [...nodes.values()];
  const view: SpawnedCluster = new SpawnedCluster(nodes, clock, () => options.onServing(view));
  for (const supervisor of supervisors) supervisor.start();
  return {
    reload() {
      for (const supervisor of supervisors) supervisor.reload();
    },
    async stop() {
      view.close();
      // All nodes are stopped at once: while all run there is a quorum to answer pending requests.
      const clean = await Promise.all(supervisors.map((supervisor) => supervisor.stop()));
      return clean.every(Boolean);
    },
    kill() {
      for (const supervisor of supervisors) supervisor.kill();
    },
  };
}

/**
 * With this flag, which Node.js has since 22.14, SIGUSR1 does not even open the debugger before the program has loaded.
 */
const NO_DEBUGGER = '--disable-sigusr1';
const DEBUGGER_ARGUMENTS = process.allowedNodeEnvironmentFlags.has(NO_DEBUGGER) ? [NO_DEBUGGER] : [];

function forkNode({ script, argumentsFor, onLine }: SpawnerOptions, nodeId: number) {
  const child = fork(script, [...argumentsFor(nodeId)], {
    stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    execArgv: [...process.execArgv, ...DEBUGGER_ARGUMENTS],
  });
  for (const stream of ['stdout', 'stderr'] as const) {
    const readable = child[stream];
    if (readable !== null) forEachLine(readable, (line) => onLine(line, { nodeId, stream }));
  }
  return child;
}

/**
 * What the nodes print, brought to one standard output.
 *
 *   node's JSON lines → on a terminal: `node 1 | 12:04:05.123 INFO: serving`
 *                     → else: as they are, each already with its node
 *   anything else     → prefixed, or wrapped into JSON: a crash of Node itself prints no JSON
 */

/** A longer line is split, so that no node can fill the spawner's memory. */
const LINE_CHARACTERS_MAX = 64 * 1024;

/** Turns one line of a node's output into the text to print, with a newline. */
export type LineFormat = (line: string, source: LineSource) => string;

export interface LineSource {
  /** 0 for the spawner itself. */
  readonly nodeId: number;
  readonly stream: 'stdout' | 'stderr';
}

/** Calls back with each line of a stream, and with the unfinished one at its end. */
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

/** One JSON object per line. */
export const jsonFormat: LineFormat = (line, { nodeId, stream }) => {
  if (isLogLine(line)) return `${line}\n`;
  return `${JSON.stringify({ level: stream === 'stderr' ? 'error' : 'info', node: nodeId, stream, msg: line })}\n`;
};

/** For a person. `pretty` renders a JSON log line; `prefix` names and colours the source. */
export function prettyFormat(pretty: (line: string) => string, prefix: (nodeId: number) => string): LineFormat {
  return (line, { nodeId }) => {
    const text = isLogLine(line) ? pretty(line) : `${printable(line)}\n`;
    const mark = prefix(nodeId);
    return `${text.trimEnd().replaceAll(/^/gm, () => mark)}\n`;
  };
}

function isLogLine(line: string): boolean {
  return line.startsWith('{"level":') && line.endsWith('}');
}
