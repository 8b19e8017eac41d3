import { isLoopback, mayBeSameHost } from '../base/addresses.ts';
import { nodesText, sortedIds } from '../base/format.ts';
import type { Logger } from '../base/logger.ts';
import { nonLiteralReadings, wouldCreateLiteralName } from '../base/user-input.ts';
import { UnsafeConfigError } from '../config/problems.ts';
import type { Config, NodeConfig } from '../config/schema.ts';
import { readOnlyDisk } from '../offline/directory.ts';
import { findStoredNodes, readStoredNode, type StoredNode } from '../offline/stored-nodes.ts';

/**
 * Keeps nodes from bootstrapping an empty cluster beside the data of an earlier one with the same name, as they would
 * after a change of the ids or a mistake in `dataDir`. Applications would find no items, and fencing tokens would
 * begin again. These checks write nothing.
 */

/**
 * Checks a cluster whose nodes all run on this machine with one `dataDir`.
 * @throws UnsafeConfigError
 */
export async function requireNoOverlookedData(config: Config): Promise<void> {
  const others = await findDataOfOtherNodes(config, config.nodes);
  if (others.size > 0) throw otherIdsError(config, others);
}

/**
 * Returns the ids of the nodes whose data a bootstrap would overlook. If there are any, this node must wait to join an
 * existing cluster.
 *
 * Another node's data does not prove a mistake: this node may have replaced that one, or may share a volume with it,
 * while the cluster runs on other machines. So only a node without peers refuses to start.
 *
 * @throws UnsafeConfigError
 */
export async function findOverlookedNodes(config: Config, node: NodeConfig, logger: Logger): Promise<number[]> {
  const localNodes = config.nodes.filter(({ host }) => isSameMachine(host, node.host));
  const others = await findDataOfOtherNodes(config, localNodes);
  if (others.size === 0) return [];
  const error = otherIdsError(config, others);
  if (config.nodes.length === 1) throw error;
  logger.warn(
    { code: error.code, remedy: `If that cluster is running, there is nothing to do. ${error.remedy}` },
    `this node only joins an existing cluster, because ${error.message}`,
  );
  return sortedIds([...others.keys()]);
}

function isSameMachine(first: string, second: string): boolean {
  return mayBeSameHost(first, second) || (isLoopback(first) && isLoopback(second));
}

/**
 * Returns the cluster's data in `dataDir`, unless one of `localNodes` has data there, which rules out a bootstrap.
 * @throws UnsafeConfigError if none of them has, and `dataDir` itself is a mistake
 */
async function findDataOfOtherNodes(
  config: Config,
  localNodes: readonly NodeConfig[],
): Promise<ReadonlyMap<number, StoredNode>> {
  const stored = await findStoredNodes(readOnlyDisk, config.dataDir);
  if (localNodes.some(({ id }) => stored.has(id))) return new Map();
  await requireIntendedDataDir(config);
  return new Map([...stored].filter(([, node]) => mayBelongTo(config, node)));
}

/** Clusters with different names and ids may share a `dataDir`. */
function mayBelongTo({ cluster }: Config, { meta }: StoredNode): boolean {
  return meta === null || meta.clusterName === cluster;
}

async function requireIntendedDataDir(config: Config): Promise<void> {
  const { dataDir } = config;
  const quoted = JSON.stringify(dataDir);
  const inDataDir = await readStoredNode(readOnlyDisk, dataDir);
  if (inDataDir !== null && mayBelongTo(config, inDataDir)) {
    const name = `node-${inDataDir.meta?.nodeId ?? 'ID'}`;
    throw overlookedError(
      `the data in ${dataDir}: dataDir is the directory of one node, instead of its parent`,
      `set dataDir to the parent of that directory, which must be named ${name}`,
    );
  }
  for (const reading of nonLiteralReadings(dataDir)) {
    const stored = await findStoredNodes(readOnlyDisk, reading);
    if (![...stored.values()].some((node) => mayBelongTo(config, node))) continue;
    throw overlookedError(
      `the data in ${reading}: dataDir is taken literally, as ${quoted}`,
      `set dataDir to ${reading}`,
    );
  }
  // There is no telling where the path was meant to lead, and so whether there is data.
  if (wouldCreateLiteralName(dataDir)) {
    throw new UnsafeConfigError(
      `dataDir: ${quoted} does not exist, and has quotes, padding or shell syntax that would become part of its name`,
      'Write the full path. If the name is intended, create the directory first.',
    );
  }
}

function otherIdsError({ dataDir }: Config, others: ReadonlyMap<number, StoredNode>): UnsafeConfigError {
  const ids = sortedIds([...others.keys()]);
  return overlookedError(`the data of ${nodesText(ids)} in ${dataDir}`, 'put the old ids back into the configuration');
}

function overlookedError(data: string, correction: string): UnsafeConfigError {
  return new UnsafeConfigError(
    `a new cluster would overlook ${data}`,
    `To use that data, ${correction}. To start empty, move that data elsewhere.`,
  );
}
