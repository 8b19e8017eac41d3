import { type ConnectionOptions, checkServerIdentity } from 'node:tls';
import { parseAddress } from '../../../client/arguments.ts';
import type { NodeAddress } from '../../../client/nodes/connection.ts';
import { identityCheck } from '../../admin/admin-client.ts';
import type { ClientTarget } from '../../admin/client-target.ts';
import { currentOf, loadLogin, rereading } from '../../admin/credentials.ts';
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
  const login = fromAuthFile === undefined ? null : await loadLogin(fromAuthFile, { keepsUser: true });
  return {
    address: parseSourceAddress(from),
    login,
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
async function sourceTls(fromTls: string | true, { config, nodes }: ClientTarget): Promise<() => ConnectionOptions> {
  const { operatorTlsPaths, readCaBundle, readClientTls } = await import('../../../config/tls-files.ts');
  const readOwn = fromTls === true ? () => ({}) : rereading([fromTls], () => ({ ca: readCaBundle(fromTls) }));
  if (config === null) return () => ({ ...currentOf(nodes[0]?.tls ?? null), ...readOwn() });
  const { tls } = config;
  if (tls === undefined) return readOwn;
  const readCluster = rereading(operatorTlsPaths(tls, config), () => readClientTls(tls, config));
  const checkEither: typeof checkServerIdentity = (host, certificate) =>
    identityCheck(config.cluster, config.nodes)(host, certificate) && checkServerIdentity(host, certificate);
  return () => ({ ...readCluster(), ...readOwn(), checkServerIdentity: checkEither });
}
