import { loadOperatorAccess } from './admin-client.ts';
import { type ConfigOptions, loadClientConfig } from './client-config.ts';
import { withSilenceWarnings } from './liveness.ts';
import { selectNodes } from './members.ts';
import { createMembersClient } from './members-client.ts';

/** Connection setup for the commands that go through the leader: `member`, `upgrade finish` and `check`. */

export interface MemberOptions extends ConfigOptions {
  /** The node to contact. By default, the configured nodes are tried in order. */
  readonly node?: number;
  readonly json: boolean;
}

export async function connectMembersClient(options: MemberOptions) {
  const config = await loadClientConfig(options);
  const access = withSilenceWarnings(await loadOperatorAccess(config));
  const nodes = await selectNodes(config, options.node);
  const others = config.nodes.filter((node) => !nodes.includes(node));
  return {
    client: createMembersClient(access, config, nodes),
    /** Tries all nodes, not just `--node`, because that node may be the one being removed. */
    watcher: createMembersClient(access, config, [...nodes, ...others]),
    config,
  };
}
