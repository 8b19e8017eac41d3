import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { readNodeTls, readOperatorTls } from '../../config/tls-files.ts';
import { replaceFile } from '../files/replace-file.ts';
import { printError } from '../terminal/output.ts';
import { clientBundles, type FileTree, machineBundles } from './contents.ts';
import { PRIVATE_DIRECTORY_MODE, PRIVATE_FILE_MODE, readOperatorDirectory } from './operator-directory.ts';

/**
 * Regenerates `machines` and `clients` next to the configuration file, and returns the bundles' relative paths. Writes
 * nothing if a node would reject one of the files.
 * @throws RaftkvError TLS_INVALID, or any error of `readOperatorDirectory`
 */
export function writeBundles(configFile: string): string[] {
  const operator = readOperatorDirectory(configFile);
  const { path, config, tls, warnings } = operator;
  for (const { id } of config.nodes) readNodeTls(tls, config, id);
  readOperatorTls(tls, config);
  for (const warning of warnings) printError(warning);
  const groups = Object.entries({ machines: machineBundles(operator), clients: clientBundles(operator) });
  for (const [group, bundles] of groups) syncDirectory(join(path, group), bundles);
  return groups.flatMap(([group, bundles]) => Object.keys(bundles).map((name) => join(group, name)));
}

/** Replaces the files one by one instead of recreating the directory, because an application may be reading them. */
function syncDirectory(directory: string, tree: FileTree): void {
  mkdirSync(directory, { recursive: true, mode: PRIVATE_DIRECTORY_MODE });
  for (const name of readdirSync(directory))
    if (!Object.hasOwn(tree, name)) rmSync(join(directory, name), { recursive: true });
  for (const [name, content] of Object.entries(tree)) {
    if (typeof content === 'string') replaceFile(join(directory, name), content, PRIVATE_FILE_MODE);
    else syncDirectory(join(directory, name), content);
  }
}
