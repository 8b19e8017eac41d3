import { members } from '../raft/state/configuration.ts';
import type { Configuration, MemberDetail, NodeId } from '../raft/state/types.ts';

/** Builds a configuration of any shape for tests. By default, members have directory id 0 and no address. */
export function configurationWith(parts: Partial<Configuration>): Configuration {
  const configuration: Configuration = {
    clusterId: '',
    voters: [],
    votersOutgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
    removed: [],
    details: [],
    ...parts,
  };
  if (configuration.details.length > 0) return configuration;
  const ids = members(configuration).sort((a, b) => a - b);
  return { ...configuration, details: ids.map((id) => detailWith({ id })) };
}

export function detailWith(parts: Partial<MemberDetail> & { readonly id: NodeId }): MemberDetail {
  return { address: null, directoryId: 0, joins: false, replaces: 0, ...parts };
}
