import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Clients read these files for each new connection, so they pick up renewed certificates and rotated passwords. */

export const passwordFile = (folder: string, user: string) => join(folder, `${user}.password`);
export const readPassword = (folder: string, user: string) => readFileSync(passwordFile(folder, user), 'utf8');

export function readTls(folder: string, name = 'client') {
  const pem = readFileSync(join(folder, `${name}.pem`));
  return { ca: readFileSync(join(folder, 'certs/ca.crt')), cert: pem, key: pem };
}

/** Joins each certificate and its key in one file, so that no client reads a new key with an old certificate. */
export function handOutCertificates(folder: string): void {
  for (const name of ['client', 'admin', 'node-1', 'node-2', 'node-3', 'node-4']) {
    const parts = ['crt', 'key'].map((extension) =>
      readFileSync(join(folder, 'certs', `${name}.${extension}`), 'utf8'),
    );
    replaceSecret(join(folder, `${name}.pem`), parts.join('\n'));
  }
}

export function replaceSecret(file: string, text: string): void {
  writeFileSync(`${file}.new`, text, { mode: 0o600 });
  renameSync(`${file}.new`, file);
}
