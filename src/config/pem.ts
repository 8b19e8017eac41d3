import { X509Certificate } from 'node:crypto';
import { readTextFile } from './text-files.ts';

/**
 * Certificates and keys as people keep them: several in one file, with comments, indented, saved on Windows. OpenSSL
 * ignores everything from the first mistake on, and with it an authority that somebody has added. So it gets only whole
 * blocks, and a file with a part of one is refused.
 */

const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----((?:(?!-----)[\s\S])*)-----END \1-----/g;
/**
 * The border of a block, or a full line of its content. Comments may have borders, rulers and fingerprints, too.
 */
const BLOCK_FRAGMENT =
  /-{2,}\s*(?:BEGIN|END)[A-Z0-9 ]*(?:CERTIFICATE|KEY)\b|^\s*(?=\S*[a-z])(?=\S*[A-Z])[A-Za-z0-9+/]{60,}\s*$/m;
const LINE = /.{1,64}/g;

/**
 * The blocks of a file, each as OpenSSL writes it, without what stands around them. A key with a passphrase is left out
 * where only certificates are wanted: some tools save both in one file.
 * @throws Error with a message that says what is wrong with "it"
 */
export function readPem(path: string, wanted: 'certificates' | 'key' = 'certificates'): string {
  const text = readTextFile(path, 'latin1');
  if (BLOCK_FRAGMENT.test(text.replaceAll(BLOCK, '')))
    throw new Error('it has something else than whole PEM blocks: a part of one');
  const all = [...text.matchAll(BLOCK)];
  const unencrypted = all.filter(
    ([, kind, content]) => !content?.includes('Proc-Type') && kind !== 'ENCRYPTED PRIVATE KEY',
  );
  if (unencrypted.length < all.length && (unencrypted.length === 0 || wanted === 'key'))
    throw new Error('it has a passphrase; remove it with `openssl pkey`');
  const blocks = unencrypted.map(([, kind, content = '']) => {
    const lines = content.replaceAll(/\s/g, '').match(LINE) ?? [];
    return [`-----BEGIN ${kind}-----`, ...lines, `-----END ${kind}-----`, ''].join('\n');
  });
  if (blocks.length === 0)
    throw new Error('it has no PEM block (-----BEGIN …); `openssl x509 -inform der` converts a binary certificate');
  return blocks.join('');
}

/** In the order of the file. @param pem as `readPem` returns it */
export function certificatesIn(pem: string): X509Certificate[] {
  const certificates = [...pem.matchAll(BLOCK)].filter(([, kind]) => kind === 'CERTIFICATE');
  if (certificates.length === 0) throw new Error('it has no certificate');
  return certificates.map(([block]) => new X509Certificate(block));
}
