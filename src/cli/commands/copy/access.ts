import { type ConnectionOptions, checkServerIdentity } from 'node:tls';
import { parseAddress } from '../../../client/arguments.ts';
import type { NodeAddress } from '../../../client/nodes/connection.ts';
import { identityCheck, readLogin } from '../../admin/admin-client.ts';
import type { ClientTarget } from '../../admin/client-target.ts';
import type { ServerAccess } from '../../admin/text-connection.ts';
import { UsageError } from '../../terminal/output.ts';

/** Connection setup for the source of `raftkv copy`. */

export interface SourceOptions {
  /** The source's address, as host:port. */
  readonly from: string;
  readonly fromAuthFile?: string;
  /** The path of a CA file, or true to use the CA from the cluster configuration. */
  readonly fromTls?: string | true;
}

/** @throws UsageError if `from` is not a valid address; RaftkvError AUTH_FILE_INVALID, TLS_INVALID */
export async function loadSourceAccess(
  { from, fromAuthFile, fromTls }: SourceOptions,
  target: ClientTarget,
): Promise<ServerAccess> {
  const login = fromAuthFile === undefined ? null : await readLogin(fromAuthFile);
  return {
    address: parseSourceAddress(from),
    login: login && `${login.user} ${login.password}`,
    tls: fromTls === undefined ? null : await sourceTls(fromTls, target),
  };
}

function parseSourceAddress(from: string): NodeAddress {
  try {
    return parseAddress(from);
  } catch {
    throw new UsageError(`--from: "${from}" is not a valid address; use host:port, as in 10.0.0.1:11211`);
  }
}

/**
 * Also accepts this cluster's node certificates, which an older cluster may share and which need not match the host.
 */
async function sourceTls(fromTls: string | true, { config, nodes }: ClientTarget): Promise<ConnectionOptions> {
  const { readCaBundle, readClientTls } = await import('../../../config/tls-files.ts');
  const own = fromTls === true ? {} : { ca: readCaBundle(fromTls) };
  if (config === null) return { ...nodes[0]?.tls, ...own };
  if (config.tls === undefined) return own;
  return {
    ...readClientTls(config.tls, config),
    ...own,
    checkServerIdentity: (host, certificate) =>
      identityCheck(config.cluster, config.nodes)(host, certificate) && checkServerIdentity(host, certificate),
  };
}
