import { didYouMean, RaftkvError } from '../../base/errors.ts';
import { bytesText, formatCountWithNoun } from '../../base/format.ts';
import { printable } from '../../base/printable.ts';
import { readAuthFile } from '../../config/auth-file.ts';
import { ANONYMOUS, readPermissionsFile } from '../../config/permissions-file.ts';
import { Grants, NO_PERMISSIONS, type PrefixSet, type QuotaLimit } from '../../server/access/grants.ts';
import { loadLocalConfig } from '../admin/client-config.ts';
import { EXIT_OK, jsonText, keyText, print, printError, UsageError } from '../terminal/output.ts';

/** `raftkv permissions check`: validates `authFile` and `permissionsFile` as a node would, without contacting one. */

interface CheckOptions {
  readonly config: string;
  readonly json: boolean;
}

interface QuotaReport extends QuotaLimit {
  readonly prefix: string;
}

/** What a user may do, as printed with `--json`. */
interface UserReport {
  readonly user: string;
  readonly read: readonly string[];
  readonly write: readonly string[];
  readonly flush: boolean;
  readonly admin: keyof typeof ADMIN_ACCESS;
  readonly connectionsMax: number | undefined;
  readonly key?: { readonly name: string; readonly read: boolean; readonly write: boolean };
}

const ADMIN_ACCESS = {
  none: 'none',
  monitor: 'monitor (status, metrics and the live page)',
  full: 'full (includes backups of all data)',
};
const NOT_ENFORCED = '"enforce" is false, so nodes log and count other requests, but do not deny them.\n';

/** @throws RaftkvError CONFIG_INVALID, AUTH_FILE_INVALID; UsageError for an unknown user */
export async function permissionsCheckCommand(
  user: string | undefined,
  key: string | undefined,
  options: CheckOptions,
): Promise<number> {
  const config = loadLocalConfig(options.config);
  const { authFile, permissionsFile } = config;
  if (authFile === undefined || permissionsFile === undefined) {
    const message = `${options.config} has no permissionsFile, so every client that may connect may do everything`;
    throw new RaftkvError('CONFIG_INVALID', message, 'See docs/guides/permissions.md.');
  }
  const { credentials, warnings: authWarnings } = readAuthFile(authFile);
  const { permissions, warnings } = readPermissionsFile(permissionsFile, credentials, config);
  for (const warning of [...authWarnings, ...warnings]) printError(`raftkv: warning: ${warning}`);
  const { enforce, users } = permissions;
  const logins = credentials.map((entry) => keyText(entry.user));
  const names = [...new Set([...logins, ...(users.has(ANONYMOUS) ? [ANONYMOUS] : [])])];
  const note = enforce ? '' : NOT_ENFORCED;
  const allQuotas = [...permissions.quotas].map(([prefix, limit]) => ({ prefix, ...limit }));
  if (user === undefined) {
    const summary = `The files are valid, and have ${formatCountWithNoun(names.length, 'user')}: ${names.join(', ')}.\n`;
    print(
      options.json
        ? jsonText({ enforce, users: names, quotas: allQuotas })
        : summary + describeQuotas(allQuotas) + note,
    );
    return EXIT_OK;
  }
  if (user === ANONYMOUS && !names.includes(user))
    throw new UsageError('anonymous is not listed, so clients must log in');
  if (!names.includes(user)) throw new UsageError(`authFile has no user ${user}${didYouMean(user, names)}`);
  const entry = users.get(user) ?? NO_PERMISSIONS;
  const { read, write } = new Grants(entry, enforce);
  const covers = (prefixes: PrefixSet, name: string) => prefixes.covers(Buffer.from(name), 0, Buffer.byteLength(name));
  const report: UserReport = {
    ...{ user, read: read.prefixes.map(String), write: write.prefixes.map(String) },
    ...{ flush: entry.flush, admin: entry.admin, connectionsMax: entry.connectionsMax },
    ...(key !== undefined && { key: { name: key, read: covers(read, key), write: covers(write, key) } }),
  };
  const quotas = allQuotas.filter(({ prefix }) => appliesTo(prefix, report));
  print(options.json ? jsonText({ enforce, ...report, quotas }) : describeUser(report) + describeQuotas(quotas) + note);
  return EXIT_OK;
}

/** Whether a quota covers the report's key or, if it has none, any key that the user may write. */
function appliesTo(prefix: string, { key, write }: UserReport): boolean {
  if (key !== undefined) return key.name.startsWith(prefix);
  return write.some((granted) => granted.startsWith(prefix) || prefix.startsWith(granted));
}

function describeQuotas(quotas: readonly QuotaReport[]): string {
  const describe = ({ prefix, bytesMax, enforce }: QuotaReport) =>
    `quota:  ${bytesText(bytesMax)} for ${printable(describePrefixes([prefix]))}${enforce ? '' : ' (not enforced)'}\n`;
  return quotas.map(describe).join('');
}

function describeUser({ user, read, write, flush, admin, connectionsMax, key }: UserReport): string {
  if (key !== undefined) {
    const readOnly = key.read ? 'may read, but not write,' : 'may neither read nor write';
    return `${user} ${key.write ? 'may read and write' : readOnly} ${JSON.stringify(key.name)}.\n`;
  }
  return [
    `user:   ${user}`,
    `read:   ${describePrefixes(read)}`,
    `write:  ${describePrefixes(write)}`,
    `flush:  ${flush ? 'yes' : 'no'}`,
    `admin:  ${ADMIN_ACCESS[admin]}`,
    connectionsMax === undefined ? '' : `limit:  ${formatCountWithNoun(connectionsMax, 'connection')} per node\n`,
  ].join('\n');
}

function describePrefixes(prefixes: readonly string[]): string {
  if (prefixes.length === 0) return 'no keys';
  if (prefixes[0] === '') return 'all keys';
  return `keys that start with ${prefixes.map((prefix) => JSON.stringify(prefix)).join(', ')}`;
}
