/**
 * Runs every node of a cluster as a child process, and merges their output. Nodes report their state over the IPC
 * channel, so the spawner neither polls nor reads their logs. A node exits when its channel closes, so none outlives the
 * spawner, even after kill -9. If the configuration has an `archive`, the archiver runs as one more child.
 */
import { fork } from 'node:child_process';
import type { Clock } from '../../../base/clock.ts';
import type { Logger } from '../../../base/logger.ts';
import { thisPlatform } from '../../../base/platform.ts';
import type { Config } from '../../../config/schema.ts';
import { SPAWNER_VARIABLE } from '../../../node/messages.ts';
import { forEachLine, type LineSource } from './node-output.ts';
import { SpawnedCluster, type StartupListener } from './spawned-cluster.ts';
import { type ChildId, Supervisor } from './supervisor.ts';

interface SpawnerOptions {
  readonly config: Config;
  /** The script that runs one node or the archiver. `argumentsFor` supplies its arguments. */
  readonly script: string;
  readonly argumentsFor: (nodeId: ChildId) => readonly string[];
  readonly clock: Clock;
  readonly logger: Logger;
  onLine(line: string, source: LineSource): void;
  /** Called once, when the cluster starts serving. */
  onServing(view: SpawnedCluster): void;
  onMajorityUnlisted: StartupListener['onMajorityUnlisted'];
  /** Called whenever no node is running. */
  onAllDown?(): void;
  /** Called when every node has refused to start, or has failed repeatedly without ever opening its ports. */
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
  const view: SpawnedCluster = new SpawnedCluster(nodes, clock, listener);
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
