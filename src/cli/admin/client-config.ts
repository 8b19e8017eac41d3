import { loadConfig } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { printError } from '../terminal/output.ts';

/**
 * Loads the configuration for a command that connects to a cluster but does not run a node, and prints the warnings
 * that apply to such commands.
 * @throws RaftkvError CONFIG_NOT_FOUND, CONFIG_INVALID
 */
export function loadClientConfig(file: string): Config {
  const { config, usageWarnings } = loadConfig({ file, environment: process.env });
  for (const warning of usageWarnings) printError(`raftkv: ${warning}`);
  return config;
}
