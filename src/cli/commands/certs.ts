import { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { formatCountWithNoun } from '../../base/format.ts';
import { parseCertificates, readPem } from '../../config/pem.ts';
import type { Config } from '../../config/schema.ts';
import { withTlsFileError } from '../../config/tls-files.ts';
import { loadLocalConfig } from '../admin/client-config.ts';
import { issueKeyPair, type KeyPair } from '../certificates/certificate-authority.ts';
import {
  CA_LIFETIME_FACTOR,
  CERT_MODE,
  caExpiryWarning,
  certificateRequestsFor,
  createCertificates,
  issueMissing,
  keyPairFiles,
  newAuthority,
  readCa,
  validityPeriodOf,
} from '../certificates/certificate-files.ts';
import { describeExtraHosts, updateExtraHosts } from '../certificates/extra-hosts.ts';
import { requireOwnDirectory } from '../certificates/own-directory.ts';
import { replaceFiles } from '../files/durable-files.ts';
import { tlsSettingsFor } from '../files/new-config.ts';
import { print } from '../terminal/output.ts';

/**
 * `raftkv certs`: creates a CA and certificates for each node, for operators and for clients.
 *
 *   ca.crt ca.key    node-1.crt node-1.key …    admin.crt admin.key    client.crt client.key
 */

export interface CertsOptions {
  readonly config: string;
  /** A directory that the user names is not checked for another cluster's certificates. */
  readonly out?: string;
  readonly days: number;
  /** More names for the nodes' certificates, in which `{id}` stands for the node's id. */
  readonly extraHosts?: readonly string[];
  /** Issue only the missing certificates, for newly added nodes, using the existing CA. */
  readonly missing?: boolean;
  /** Reissue all certificates using the existing CA. */
  readonly renew?: boolean;
  /** Create a new CA and replace `ca.key`. `ca.crt` then contains both the new CA and the old one. */
  readonly newAuthority?: boolean;
  /** Remove every CA from `ca.crt` except the one that matches `ca.key`. */
  readonly dropOldAuthority?: boolean;
}

/** @throws RaftkvError CERTIFICATES_EXIST, TLS_INVALID, or any error of `loadConfig` */
export async function certsCommand(options: CertsOptions): Promise<void> {
  const config = loadLocalConfig(options.config);
  const directory = resolve(options.out ?? 'certs');
  if (options.out === undefined) requireOwnDirectory(config, resolve(options.config), directory);
  if (options.missing) return issueMissing(config, directory, options);
  if (options.renew) return renew(config, directory, options);
  if (options.newAuthority) return addNewCa(config, directory, options);
  if (options.dropOldAuthority) return dropOldAuthority(config, directory);
  const names = await createCertificates(config, directory, options);
  const isListed = config.tls?.ca === join(directory, 'ca.crt');
  print(isListed ? `${summarizeCreated(directory, names, options)}\n` : describeNextSteps(directory, names, options));
}

async function renew(config: Config, directory: string, options: CertsOptions): Promise<void> {
  const { authority } = readCa(directory);
  const extraHosts = await updateExtraHosts(directory, options.extraHosts);
  const pairs: [name: string, pair: KeyPair][] = [];
  for (const [name, request] of certificateRequestsFor(config, extraHosts))
    pairs.push([name, await issueKeyPair(authority, request, validityPeriodOf(options))]);
  await replaceFiles(pairs.flatMap(([name, pair]) => keyPairFiles(directory, name, pair)));
  print(`Renewed ${pairs.map(([name]) => name).join(', ')} in ${directory}, valid for ${formatCountWithNoun(options.days, 'day')}.
${describeExtraHosts(directory)}Copy each node's .crt and .key files to its machine. Nodes reload them within two seconds.
${caExpiryWarning(authority, options)}`);
}

async function addNewCa(config: Config, directory: string, options: CertsOptions): Promise<void> {
  const { trusted } = readCa(directory);
  const { cert, key } = await newAuthority(config.cluster, validityPeriodOf(options));
  // Write `ca.crt` first, so that it always contains the CA that matches `ca.key`. The new CA comes first in the file
  // for applications that read only one certificate.
  const files = keyPairFiles(directory, 'ca', { cert: [cert, ...trusted].join(''), key });
  for (const file of files.toReversed()) await replaceFiles([file]);
  print(`${join(directory, 'ca.crt')} now contains a new CA and the old one. Next:

  1. Copy it to every node and every client, and wait until each node has logged "reloaded certificate and authority".
  2. raftkv certs --renew, and copy the certificates. Wait again.
  3. raftkv certs --drop-old-authority, and copy ca.crt. Then restart the nodes one at a time.
`);
}

async function dropOldAuthority(config: Config, directory: string): Promise<void> {
  const { authority, trusted } = readCa(directory);
  const { publicKey } = new X509Certificate(authority.cert);
  const files = [...certificateRequestsFor(config).keys()]
    .map((name) => join(directory, `${name}.crt`))
    .filter(existsSync);
  const old = files.find(
    (file) => !withTlsFileError(file, () => parseCertificates(readPem(file))[0]?.verify(publicKey)),
  );
  if (old !== undefined) {
    const remedy = 'Run `raftkv certs --renew`, and copy the certificates to the nodes first.';
    throw new RaftkvError('TLS_INVALID', `${old} is signed by a CA that would be dropped`, remedy);
  }
  await replaceFiles([{ path: join(directory, 'ca.crt'), content: authority.cert, mode: CERT_MODE }]);
  print(`${join(directory, 'ca.crt')} now contains one CA; ${trusted.length - 1} dropped.
Copy it to every node and every client.
Then restart the nodes one at a time, because established connections are not checked again.
`);
}

function summarizeCreated(directory: string, names: readonly string[], { days }: CertsOptions): string {
  return `Created ${names.length} certificates in ${directory}, good for ${formatCountWithNoun(days, 'day')} (the CA for ${CA_LIFETIME_FACTOR * days}).
${describeExtraHosts(directory)}Keep ca.key off the nodes: anyone who has it can issue more.`;
}

function describeNextSteps(directory: string, names: readonly string[], options: CertsOptions): string {
  const { config } = options;
  const tls = tlsSettingsFor(relative(resolve(config, '..'), directory));
  return `${summarizeCreated(directory, names, options)} Add this to ${config}, and restart the nodes:

  "tls": ${JSON.stringify(tls, null, 2).replaceAll('\n', '\n  ')}
`;
}
