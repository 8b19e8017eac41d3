import type { ClientSettings } from './connection.ts';
import type { ClusterCheck } from './same-cluster.ts';

export { createClusterCheck as createNodePool } from './same-cluster.ts';

/** The state that all connections of one client share. */
export interface NodePool extends ClusterCheck {
  readonly settings: ClientSettings;
}
