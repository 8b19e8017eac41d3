/**
 * Tells apart clusters on this machine that have the same name and ports, such as those of two clones of a project.
 * A configuration means the cluster whose data is in its `dataDir`.
 */
import { existsSync, readFileSync } from 'node:fs';
import { relative, resolve } from 'node:path';
import { isThisMachine } from '../../base/addresses.ts';
import { isSamePath } from '../../base/user-input.ts';
import { nodeDirectory } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import type { NodeFiles } from '../../server/requests/protocol.ts';
import { isDefaultClusterName } from '../files/cluster-name.ts';
import { UNIT_DATA_DIR } from '../terminal/options.ts';

/** What a node with the configured cluster name has reported about itself. */
export interface ReachedNode {
  readonly nodeId: number;
  /** The paths mean nothing here if the node runs in a container or behind a tunnel. */
  readonly files: NodeFiles | undefined;
  /** Returns the cluster id or a prefix of it; empty if the node has none yet. */
  readClusterId(): Promise<string>;
}

/** Describes the node if it belongs to another project; otherwise returns null. */
export async function findProjectMismatch(config: Config, node: ReachedNode): Promise<string | null> {
  // The local data of a cluster on several machines may be left over from before a restore.
  if (!config.nodes.every(({ host }) => isThisMachine(host))) return null;
  const { nodeId, files } = node;
  const directory = nodeDirectory(config, nodeId);
  const other = `the server is node ${nodeId} of another cluster named ${config.cluster}`;
  const localIds = await readLocalIds(config);
  if (files !== undefined && existsSync(files.directory) && !isSamePath(files.directory, directory)) {
    // The nodes were started from this configuration, with --data-dir.
    if (files.config && config.file && isSamePath(files.config, config.file)) return null;
    // A copy of a project has the cluster id of the original, and a project that has never run has none.
    const isOther = localIds.size === 0 ? isClone(config, directory, files) : localIds.has(nodeId);
    if (isOther) return `${other}, which was started from ${files.config ?? files.directory}`;
  }
  if (localIds.size === 0) return null;
  const id = await node.readClusterId();
  if ([...localIds.values()].some((each) => each.startsWith(id))) return null;
  return `${other}: its cluster id, ${id}, is not that of the data in ${config.dataDir}`;
}

/** Returns the cluster ids by node. They are read for every check, because a restore or a wipe changes them. */
async function readLocalIds(config: Config): Promise<Map<number, string>> {
  const ids = new Map<number, string>();
  for (const { id } of config.nodes.filter((each) => existsSync(nodeDirectory(config, each.id)))) {
    // Imported lazily because the modules are slow to load.
    const [{ readMeta }, { fileDisk }] = await Promise.all([
      import('../../storage/meta.ts'),
      import('../../storage/disk/disk.ts'),
    ]);
    const meta = await readMeta(fileDisk, nodeDirectory(config, id)).catch(() => null);
    if (meta?.clusterName === config.cluster && meta.clusterId !== '') ids.set(id, meta.clusterId);
  }
  return ids;
}

/**
 * Whether a configuration without data is another project's. It may also be an operator's, but that is for a deployed
 * cluster, or has a deliberate name and settings of its own. Certificates prove nothing: they are copied with a
 * project.
 */
function isClone({ cluster, file, dataDir }: Config, directory: string, files: NodeFiles): boolean {
  if (files.isDeployed || dataDir === UNIT_DATA_DIR || file === undefined) return false;
  // `startNode` may have been given an object. Its project then has the file in the same place relative to the data.
  const original = files.config ?? resolve(files.directory, relative(directory, file));
  if (isSamePath(original, file)) return false;
  try {
    return readFileSync(file).equals(readFileSync(original)) || isDefaultClusterName(cluster);
  } catch {
    return false;
  }
}
