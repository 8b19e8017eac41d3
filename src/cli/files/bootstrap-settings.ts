import { systemClock, systemRandom } from '../../base/clock.ts';
import { toMemberRecord } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import type { BootstrapTarget } from '../../offline/bootstrap.ts';
import type { Disk } from '../../storage/disk/disk.ts';

/** Returns the settings for bootstrapping a cluster with a new cluster id on this node. */
export function bootstrapSettings(config: Config, nodeId: number, disk: Disk): Omit<BootstrapTarget, 'directory'> {
  const { cluster: clusterName, nodes, walSegmentBytes } = config;
  const members = nodes.map(toMemberRecord);
  return { disk, clock: systemClock, random: systemRandom, clusterName, nodeId, members, walSegmentBytes };
}
