import { systemClock } from '../base/clock.ts';
import {
  asRequired,
  BOOLEAN_RULE,
  checkOptions,
  NUMBER_RULE,
  OBJECT_RULE,
  type OptionRules,
  SIGNAL_RULE,
} from '../client/arguments.ts';
import { checkUnused } from '../client/unused-arguments.ts';
import type { ClusterOptions, LocalCluster, LocalNode, NodeOptions } from './types.ts';

export type { Logger } from '../base/logger.ts';
/**
 * What programs import from the package `raftkv`; nothing else of it is public. The client is loaded with the package,
 * and the rest when it is called, because most programs only need the client.
 */
export * from '../client/main.ts';
export type { ClusterConfig } from '../config/cluster-config.ts';
export * from '../coordination/main.ts';
export type { ClusterOptions, LocalCluster, LocalNode, NodeOptions };

const NODE_OPTION_RULES: OptionRules<NodeOptions> = {
  id: asRequired(NUMBER_RULE),
  config: asRequired({
    expectation: 'a path or a configuration',
    accepts: (value) => typeof value === 'string' || OBJECT_RULE.accepts(value),
  }),
  join: BOOLEAN_RULE,
  logger: OBJECT_RULE,
  signal: SIGNAL_RULE,
};
const CLUSTER_OPTION_RULES: OptionRules<ClusterOptions> = { nodes: NUMBER_RULE, settings: OBJECT_RULE };

/**
 * Starts a node in this process, and resolves when its ports are open. `serving` then tells when it serves. It handles
 * no signals, and never ends the process. While the application blocks the event loop, the node neither answers nor
 * leads.
 * @throws RaftkvError that says why the node cannot start
 */
export async function startNode(options: NodeOptions): Promise<LocalNode> {
  checkUnused('startNode', 1, arguments);
  checkOptions(options, NODE_OPTION_RULES, 'CONFIG_INVALID');
  const [{ embedNode }, { runNode }] = await Promise.all([import('./node.ts'), import('../node/run-node.ts')]);
  return embedNode(options, runNode, systemClock);
}

/**
 * Starts a disposable cluster of local processes for tests, and resolves when every node is ready. They use free ports
 * and temporary data, and end with this process, however it ends.
 * @throws RaftkvError CONFIG_INVALID, PORT_UNAVAILABLE, NODE_ENDED; FILE_MISSING in a bundle without the package
 */
export async function startCluster(options: ClusterOptions = {}): Promise<LocalCluster> {
  checkUnused('startCluster', 1, arguments);
  checkOptions(options, CLUSTER_OPTION_RULES, 'CONFIG_INVALID');
  const { startLocalCluster } = await import('./cluster.ts');
  return startLocalCluster(options);
}
