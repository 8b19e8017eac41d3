import type { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { isIP } from 'node:net';
import { dirname, join } from 'node:path';
import { RaftkvError } from '../../base/errors.ts';
import { isOperatorCertificate } from '../../base/node-names.ts';
import { shellQuote } from '../../base/shell.ts';
import { parseCertificates, readPem } from '../../config/pem.ts';
import type { Config } from '../../config/schema.ts';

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
  const hasOwnHosts = hasSameCa(besideConfig) || hasHostOf(config, directory);
  if (meant === undefined && hasOwnHosts && hasNameOf(config, directory)) return;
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

/** Clusters often share the default name. One matching node is enough, because others may have been added or moved. */
function hasHostOf({ nodes }: Config, directory: string): boolean {
  const matches = nodes.flatMap(({ id, host }) =>
    certificatesIn(join(directory, `node-${id}.crt`)).map((each) => isValidForHost(each, host)),
  );
  return matches.length === 0 || matches.includes(true);
}

/** Empty if the file is missing or unusable, which the command reports where it matters. */
function certificatesIn(file: string): readonly X509Certificate[] {
  try {
    return parseCertificates(readPem(file));
  } catch {
    return [];
  }
}
