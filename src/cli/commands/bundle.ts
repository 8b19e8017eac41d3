import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as z from 'zod/mini';
import { isSameHost, mayBeSameHost } from '../../base/addresses.ts';
import { didYouMean } from '../../base/errors.ts';
import { isComment, readAuthFile, readAuthFileLines } from '../../config/auth-file.ts';
import { removeProperty } from '../../config/json-edits.ts';
import { validateConfigObject } from '../../config/load.ts';
import { ANONYMOUS, readPermissionsFile } from '../../config/permissions-file.ts';
import type { NodeConfig } from '../../config/schema.ts';
import { encodeLike } from '../../config/text-decoding.ts';
import { readTextFile } from '../../config/text-files.ts';
import { issueMissing } from '../certificates/certificate-files.ts';
import { replaceFiles, STAGED_SUFFIX } from '../files/durable-files.ts';
import { FIRST_PORTS, formatConfig, PORT_KINDS, type Ports } from '../files/new-config.ts';
import { clientDirectoryOf } from '../production/contents.ts';
import {
  CERTS_DIRECTORY,
  listenHostFor,
  MANIFEST_FILE,
  nodeOn,
  type OperatorDirectory,
  PERMISSIONS_FILE,
  PRIVATE_FILE_MODE,
  readOperatorDirectory,
  resolveMachine,
  spellingIn,
  UNIT_ARCHIVE,
  USERS_FILE,
} from '../production/operator-directory.ts';
import { formatLogin, generateLogin, newestLogins } from '../production/passwords.ts';
import { listBundlePaths, writeBundles } from '../production/write.ts';
import { CERTIFICATE_DAYS_DEFAULT } from '../terminal/options.ts';
import { jsonText, print, UsageError } from '../terminal/output.ts';

/** `raftkv bundle`: makes at most one change to the operator's directory, and regenerates the bundles from it. */

export interface BundleOptions {
  readonly config: string;
  readonly add?: string;
  readonly remove?: string;
  readonly archiver?: string;
  readonly newPassword?: string;
  readonly dropOldPasswords?: string;
  readonly removeUser?: string;
}

/** @throws UsageError, or any error of `writeBundles` */
export async function bundleCommand(options: BundleOptions): Promise<void> {
  const operator = readOperatorDirectory(options.config);
  // Rejects symbolic links before the originals change.
  listBundlePaths(operator.path);
  const nextSteps = await applyChange(operator, options);
  print(`Wrote ${(await writeBundles(options.config)).join(', ')}.\n${nextSteps}`);
}

/** Returns what the operator has to do next. */
async function applyChange(operator: OperatorDirectory, options: BundleOptions): Promise<string> {
  const hosts = operator.config.nodes.map(({ host }) => host);
  const machines = [...hosts, operator.manifest.archiver];
  if (options.add !== undefined) return addNode(operator, resolveMachine(machines, options.add, '--add'));
  if (options.remove !== undefined) return removeNode(operator, spellingIn(machines, options.remove));
  if (options.archiver !== undefined)
    return moveArchiver(operator, resolveMachine(hosts, options.archiver, '--archiver'));
  if (options.newPassword !== undefined) return addPassword(operator, options.newPassword);
  if (options.dropOldPasswords !== undefined) return dropOldPasswords(operator, options.dropOldPasswords);
  if (options.removeUser !== undefined) return removeUser(operator, options.removeUser);
  return '';
}

async function addNode(operator: OperatorDirectory, host: string): Promise<string> {
  const { cluster, nodes: existing } = operator.config;
  const listed = existing.find((node) => node.host === host);
  if (listed !== undefined) {
    const paths = listBundlePaths(operator.path);
    const hasBundle = paths.includes(`machines/${host}/etc/certs/node-${listed.id}.key`);
    // An interrupted run has saved the node, but not all bundles.
    if (!hasBundle || paths.some((path) => path.endsWith(STAGED_SUFFIX))) return describeAddedNode(listed);
    throw new UsageError(`${host} already has node ${listed.id}; to set it up again, run ./push.sh --start ${host}`);
  }
  const certs = join(operator.path, CERTS_DIRECTORY);
  // A removed node's id is not reused, because its machine still has a valid certificate for that id. Only the lowest
  // id can bootstrap a cluster, so the new node needs no --join.
  const certifiedIds = readdirSync(certs).map((name) => Number(/^node-(\d+)\.crt$/.exec(name)?.[1] ?? 0));
  const id = Math.max(...existing.map((node) => node.id), ...certifiedIds) + 1;
  const nodes = [...existing, nodeOn(host, id, portsOf(existing[0] ?? FIRST_PORTS))];
  const { config } = validateConfigObject({ cluster, nodes });
  await issueMissing(config, certs, { days: CERTIFICATE_DAYS_DEFAULT });
  await saveNodes(operator, nodes);
  return describeAddedNode({ id, host });
}

function describeAddedNode({ id, host }: Pick<NodeConfig, 'id' | 'host'>): string {
  return `${host} is node ${id}. Start it, and make it a member:

  ./push.sh --package TARBALL --start ${host}
  raftkv member add ${id}     or: raftkv member replace OLD ${id}
`;
}

function portsOf(node: Ports): Ports {
  const kinds = [...PORT_KINDS, 'probePort'] as const;
  return { ...FIRST_PORTS, ...Object.fromEntries(kinds.map((kind) => [kind, node[kind]])) };
}

async function removeNode(operator: OperatorDirectory, host: string): Promise<string> {
  const { config, manifest } = operator;
  if (host === manifest.archiver)
    throw new UsageError(`${host} has the archive, so do not erase it; first run: raftkv bundle --archiver NEW_HOST`);
  const nodes = config.nodes.filter((node) => node.host !== host);
  // After an interrupted run, only the bundle is left to remove.
  if (nodes.length === config.nodes.length && !listBundlePaths(operator.path).includes(`machines/${host}/`)) {
    const advice = operator.logins.some(({ user }) => user === host)
      ? `to remove the user, run: raftkv bundle --remove-user ${host}`
      : `the hosts are ${nodes.map((node) => node.host).join(', ')}`;
    throw new UsageError(`no node is on ${host}; ${advice}`);
  }
  if (nodes.length === 0) throw new UsageError(`${host} has the only node; add another one first`);
  await saveNodes(operator, nodes);
  return `${host} gets no more pushes, but still has its data and secrets. If \`raftkv member list\`
still shows it, run \`raftkv member remove\` first.
Then run ./push.sh, and copy the directories in clients again.
`;
}

async function moveArchiver(operator: OperatorDirectory, host: string): Promise<string> {
  const { path, config, settings, manifest } = operator;
  const previous = manifest.archiver;
  const archive = z.looseObject({}).parse(settings['archive'] ?? {});
  const directory = archive['dir'] ?? UNIT_ARCHIVE.dir;
  // An interrupted run may have saved the change without printing the steps.
  if (isSameHost(host, previous))
    return `${host} already has the archiver. If the backups are still on OLD_HOST, move them\n${describeMove('OLD_HOST', host, directory)}`;
  // Any other address was chosen by the operator.
  if (archive['metricsListenHost'] === listenHostFor(previous)) {
    const moved = { ...archive, metricsListenHost: listenHostFor(host) };
    await saveNodes({ ...operator, settings: { ...settings, archive: moved } }, config.nodes);
  }
  await save(join(path, MANIFEST_FILE), jsonText({ ...manifest, archiver: host }));
  if (mayBeSameHost(host, previous))
    return `If ${previous} and ${host} are one machine, just run ./push.sh. Otherwise, also move the archive.\n`;
  return `The existing backups are still on ${previous}. Move them ${describeMove(previous, host, directory)}`;
}

function describeMove(previous: string, host: string, directory: unknown): string {
  return `(skip 2 and 3 if it is lost):

  1. ./push.sh --package TARBALL ${host}
  2. ssh ${previous} sudo systemctl disable --now raftkv-archiver
  3. Copy ${directory} from ${previous} to ${host}, owned by the user raftkv.
  4. ./push.sh --start ${host}
  5. Copy clients/prometheus again.
`;
}

function saveNodes({ configFile, settings }: OperatorDirectory, nodes: readonly NodeConfig[]): Promise<void> {
  return save(configFile, formatConfig({ ...settings, nodes: undefined }, nodes));
}

const save = (path: string, content: string | Buffer) => replaceFiles([{ path, content, mode: PRIVATE_FILE_MODE }]);

async function addPassword(operator: OperatorDirectory, user: string): Promise<string> {
  if (isComment(user))
    throw new UsageError(`--new-password: ${user} would start a comment in ${USERS_FILE}; choose another name`);
  const isNew = !operator.logins.some((login) => login.user === user);
  await editUsersFile(operator, (lines) => [...lines, formatLogin(generateLogin(user))]);
  return isNew
    ? `${user} is a new user. Grant it access in ${PERMISSIONS_FILE}, and run ./push.sh.\n`
    : `Run ./push.sh, give the user's clients their new directory, and then use --drop-old-passwords.\n`;
}

async function dropOldPasswords(operator: OperatorDirectory, user: string): Promise<string> {
  const newest = newestLogins(operator.logins).find((login) => login.user === user);
  if (newest === undefined) throw new UsageError(`${USERS_FILE} has no user ${user}`);
  // The newest password takes the place of the oldest, so that the operator remains the first user.
  await editUsersFile(operator, (lines) => {
    const oldest = lines.findIndex((line) => isLoginOf(user, line));
    return lines.with(oldest, formatLogin(newest)).filter((line, i) => i === oldest || !isLoginOf(user, line));
  });
  return 'Run ./push.sh to revoke the old passwords.\n';
}

async function removeUser(operator: OperatorDirectory, user: string): Promise<string> {
  const { path, logins, permissions } = operator;
  // The next user would become the operator, and the archiver would get its password.
  if (user === logins[0]?.user)
    throw new UsageError(
      `${user} is the first user, as whom commands log in; to replace its password, run: raftkv bundle --new-password ${user}`,
    );
  const users = [...logins.map((login) => login.user), ...permissions.users.keys()];
  // After an interrupted run, only the bundle is left to remove.
  if (!users.includes(user) && !listBundlePaths(path).includes(`clients/${clientDirectoryOf(user)}/`))
    throw new UsageError(`there is no user ${user}${didYouMean(user, users)}`);
  // Grants that stayed behind would go to the next user of that name.
  if (permissions.users.has(user)) await removePermissions(join(path, PERMISSIONS_FILE), user);
  await editUsersFile(operator, (lines) => lines.filter((line) => !isLoginOf(user, line)));
  const nextStep = `Run ./push.sh to revoke the access of ${user}. Its items and quotas stay.\n`;
  if (user === ANONYMOUS || !permissions.users.has(ANONYMOUS)) return nextStep;
  return `${nextStep}Its clients can still connect as ${ANONYMOUS}. Stop its memcached text clients first, or their password is stored as an item.\n`;
}

function removePermissions(file: string, user: string): Promise<void> {
  const text = removeProperty(readTextFile(file), ['users', user]);
  return save(file, encodeLike(readFileSync(file), text));
}

const isLoginOf = (user: string, line: string): boolean => line.startsWith(`${user}:`);

/** Writes nothing if the logins are invalid, as with a reserved name or too many users. */
function editUsersFile({ path, config }: OperatorDirectory, edit: (lines: string[]) => string[]): Promise<void> {
  const file = join(path, USERS_FILE);
  const text = `${edit(readAuthFileLines(file)).join('\n')}\n`;
  readPermissionsFile(join(path, PERMISSIONS_FILE), readAuthFile(file, text).credentials, config);
  return save(file, text);
}
