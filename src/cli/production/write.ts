import { X509Certificate } from 'node:crypto';
import { lstatSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import type { NodeConfig } from '../../config/schema.ts';
import { readNodeTls, readOperatorTls } from '../../config/tls-files.ts';
import { isValidForHost } from '../certificates/own-directory.ts';
import { ensureDirectory, type FileToWrite, remove, replaceFiles, STAGED_SUFFIX } from '../files/durable-files.ts';
import { printError } from '../terminal/output.ts';
import { clientBundles, type FileTree, isGeneratedPath, machineBundles } from './contents.ts';
import { type OperatorDirectory, PRIVATE_FILE_MODE, readOperatorDirectory } from './operator-directory.ts';

/**
 * Regenerates `machines` and `clients` next to the configuration file, and returns the bundles' relative paths. Writes
 * nothing if a node would reject one of the files.
 * @throws RaftkvError TLS_INVALID, FILE_IN_THE_WAY, or any error of `readOperatorDirectory`
 */
export async function writeBundles(configFile: string): Promise<string[]> {
  const operator = readOperatorDirectory(configFile);
  const { path, config, tls, warnings } = operator;
  for (const node of config.nodes) validateCertificate(operator, node);
  readOperatorTls(tls, config);
  for (const warning of warnings) printError(warning);
  const groups = { machines: machineBundles(operator), clients: clientBundles(operator) };
  const existing = listBundlePaths(path);
  const written = await writeTree(path, groups);
  for (const name of existing) if (!written.has(name)) await removeObsolete(path, name);
  return Object.entries(groups).flatMap(([group, bundles]) => Object.keys(bundles).map((name) => join(group, name)));
}

/** Nodes do not check host names, so a cluster with the wrong one looks healthy while clients reject the node. */
function validateCertificate({ tls, config }: OperatorDirectory, { id, host }: NodeConfig): void {
  const certificate = new X509Certificate(readNodeTls(tls, config, id).identity.cert);
  if (isValidForHost(certificate, host)) return;
  const problem = `the certificate of node ${id} is not valid for its host ${host}, so clients would reject it`;
  throw new RaftkvError('TLS_INVALID', problem, 'Run `raftkv certs --renew`, and then ./push.sh.');
}

/**
 * Lists everything in `machines` and `clients`. A directory ends with a slash, and comes after its contents.
 * @throws RaftkvError FILE_IN_THE_WAY for a symbolic link, through which unrelated files could be replaced or deleted
 */
export function listBundlePaths(root: string): string[] {
  const list = (name: string): string[] => {
    const path = join(root, name);
    const stats = lstatSync(path, { throwIfNoEntry: false });
    if (stats === undefined) return [];
    if (stats.isSymbolicLink()) {
      const remedy = 'Remove the link, and copy the generated files to where you need them.';
      throw new RaftkvError('FILE_IN_THE_WAY', `${path} is a symbolic link; nothing was written`, remedy);
    }
    if (!stats.isDirectory()) return [name];
    return [...readdirSync(path).flatMap((child) => list(`${name}/${child}`)), `${name}/`];
  };
  return ['machines', 'clients'].flatMap(list);
}

/**
 * Replaces the files one by one instead of recreating the directory, because an application may be reading them.
 * Returns the paths, in the format of `listBundlePaths`.
 */
async function writeTree(root: string, tree: FileTree): Promise<Set<string>> {
  const names = new Set<string>();
  const files: FileToWrite[] = [];
  const collect = async (directory: string, children: FileTree): Promise<void> => {
    for (const [child, content] of Object.entries(children)) {
      const isFile = typeof content === 'string';
      const name = `${directory}${child}${isFile ? '' : '/'}`;
      names.add(name);
      if (isFile) files.push({ path: join(root, name), content, mode: PRIVATE_FILE_MODE });
      else await ensureDirectory(join(root, name)).then(() => collect(name, content));
    }
  };
  await collect('', tree);
  await replaceFiles(files);
  return names;
}

async function removeObsolete(root: string, name: string): Promise<void> {
  const path = join(root, name);
  if (!isGeneratedPath(name) && !name.endsWith(STAGED_SUFFIX))
    printError(`Warning: ${name} is not part of a bundle; move it, or it may be distributed.`);
  else if (!name.endsWith('/') || readdirSync(path).length === 0) await remove(path);
}
