import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { KeyPair } from '../../src/cli/certificates/certificate-authority.ts';

/**
 * Creates a company's root CA and three intermediates below it, which are valid for 30 days. Needs `openssl`.
 * @param purposes the extended key usage of the intermediates, in OpenSSL's notation
 */
export function createCompanyCas(purposes?: string): Record<'root' | 'ours' | 'next' | 'sibling', KeyPair> {
  const cwd = mkdtempSync(join(tmpdir(), 'raftkv-cas-'));
  const create = (name: string): KeyPair => {
    const args = [
      `req -x509 -config empty -subj /CN=${name} -days 30 -out ${name}.crt`,
      `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${name}.key`,
      '-addext basicConstraints=critical,CA:true -addext keyUsage=critical,keyCertSign',
      ...(name === 'root' ? [] : ['-CA root.crt -CAkey root.key']),
      ...(name === 'root' || purposes === undefined ? [] : [`-addext extendedKeyUsage=${purposes}`]),
    ];
    execFileSync('openssl', args.join(' ').split(' '), { cwd, stdio: 'pipe' });
    const read = (extension: string) => readFileSync(join(cwd, `${name}.${extension}`), 'utf8');
    return { cert: read('crt'), key: read('key') };
  };
  try {
    writeFileSync(join(cwd, 'empty'), '');
    return { root: create('root'), ours: create('ours'), next: create('next'), sibling: create('sibling') };
  } finally {
    rmSync(cwd, { recursive: true });
  }
}
