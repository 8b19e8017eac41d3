import type { ClusterConfig } from 'raftkv';

/** Uses what this release added to the package: it must compile with every later one. It is never run. */
export function withOptionalHttpPort(config: ClusterConfig, port: number): ClusterConfig {
  const ports: readonly number[] = config.optionalHttpPorts ?? [];
  return { ...config, optionalHttpPorts: [...ports, port] };
}
