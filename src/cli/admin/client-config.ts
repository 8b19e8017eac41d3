import { loadConfig } from '../../config/load.ts';
import type { Config } from '../../config/schema.ts';
import { printError } from '../terminal/output.ts';

/**
 * The configuration for a command that uses a cluster and runs no
 * node. Prints the warnings that concern such a command.
 * @throws RaftkvError CONFIG_NOT_FOUND, CONFIG_INVALID
 */
export function loadClientConfig(file: string): Config {
  const { config, usageWarnings } = loadConfig({ file, environment: process.env });
  for (const warning of usageWarnings) printError(`raftkv: ${warning}`);
  return config;
}
