import type { ClusterConfig } from 'raftkv';

/** Uses what this release added to the package: it must compile with every later one. It is never run. */
export function onTrustedNetwork(config: ClusterConfig): ClusterConfig {
  const trustedNetwork: boolean = config.trustedNetwork ?? true;
  return { ...config, trustedNetwork };
}
