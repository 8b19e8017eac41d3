import type { X509Certificate } from 'node:crypto';
import { existsSync, readdirSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { isOperatorCertificate } from '../../base/node-names.ts';
import { shellQuote } from '../../base/shell.ts';
import { parseCertificates, readPem } from '../../config/pem.ts';
import type { Config } from '../../config/schema.ts';
import { readTextFile } from '../../config/text-files.ts';
import { LOCAL_HOSTS } from './certificate-files.ts';

/**
 * Refuses a default output directory that has another cluster's certificates. It is relative to the working directory,
 * which need not be that of `--config`.
 * @throws RaftkvError CERTIFICATES_EXIST
 */
export function requireOwnDirectory(config: Config, configFile: string, directory: string): void {
  const found = certificatesIn(join(directory, 'ca.crt'));
  if (found.length === 0) return;
  // During a rotation, a copy of ca.crt has only one of the two CAs.
  const hasSameCa = (file: string) => certificatesIn(file).some((ca) => found.some((each) => each.raw.equals(ca.raw)));
  if (config.tls !== undefined && hasSameCa(config.tls.ca)) return;
  // `tls.ca` may exist only on the nodes.
  const besideConfig = join(dirname(configFile), 'certs', 'ca.crt');
  const meant = [config.tls?.ca ?? besideConfig, besideConfig]
    .filter((file) => !hasSameCa(file))
    .map(dirname)
    .find((each) => existsSync(join(each, 'ca.key')));
  // All nodes may have moved, so the certificates beside a configuration are its own unless another one fits them.
  if (meant === undefined && hasNameOf(config, directory)) {
    if (hasHostOf(config.nodes, directory) ?? true) return;
    if (hasSameCa(besideConfig)) {
      requireNoMatchingConfig(configFile, directory);
      return;
    }
  }
  throw new RaftkvError(
    'CERTIFICATES_EXIST',
    `${directory} seems to belong to another cluster than ${configFile}; nothing was written`,
    meant === undefined
      ? "Pass --out with the directory of this cluster's ca.key, or with a new one."
      : `You probably meant --out ${shellQuote(meant)}.`,
  );
}

export function isValidForHost(certificate: X509Certificate, host: string): boolean {
  return (isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined;
}

function hasNameOf({ cluster }: Config, directory: string): boolean {
  const [operator] = certificatesIn(join(directory, 'admin.crt'));
  return operator === undefined || isOperatorCertificate(operator.subjectAltName, cluster);
}

/**
 * Clusters often share the default name. One matching node is enough, because others may have been added or moved.
 * Null if none of the nodes has a certificate.
 */
function hasHostOf(nodes: Config['nodes'], directory: string): boolean | null {
  const matches = nodes.flatMap(({ id, host }) =>
    certificatesIn(join(directory, `node-${id}.crt`)).map((each) => isIssuedFor(each, host)),
  );
  return matches.length === 0 ? null : matches.includes(true);
}

/** Every certificate lists the local hosts, so they identify a node only if its own host, which comes first, is one. */
function isIssuedFor(certificate: X509Certificate, host: string): boolean {
  if (!LOCAL_HOSTS.includes(host)) return isValidForHost(certificate, host);
  const [, first = ''] = /(?:DNS|IP Address):([^,]+)/.exec(certificate.subjectAltName ?? '') ?? [];
  return LOCAL_HOSTS.includes(first.replace(/^(0:){7}/, '::'));
}

function requireNoMatchingConfig(configFile: string, directory: string): void {
  const match = findMatchingConfig(dirname(configFile), directory);
  if (match === undefined) return;
  throw new RaftkvError(
    'CERTIFICATES_EXIST',
    `the certificates in ${directory} are for the hosts in ${match}, not those in ${configFile}; nothing was written`,
    `If ${match} is an old copy of this cluster's configuration, pass --out certs. If it is another cluster's, pass --out with the directory of this cluster's ca.key, or with a new one.`,
  );
}

function findMatchingConfig(configDirectory: string, directory: string): string | undefined {
  const names = readdirSync(configDirectory).filter((name) => name.endsWith('.json'));
  return names.find((name) => {
    try {
      return hasHostOf(JSON.parse(readTextFile(join(configDirectory, name))).nodes, directory);
    } catch {
      // The file is not a cluster's configuration.
      return false;
    }
  });
}

/** Empty if the file is missing or unusable, which the command reports where it matters. */
function certificatesIn(file: string): readonly X509Certificate[] {
  try {
    return parseCertificates(readPem(file));
  } catch {
    return [];
  }
}
