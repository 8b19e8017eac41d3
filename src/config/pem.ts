import { X509Certificate } from 'node:crypto';
import { readTextFile } from './text-files.ts';

/**
 * Reads PEM files as found in practice: with several blocks, comments, indentation or Windows line endings. OpenSSL
 * silently ignores everything after the first malformed block, which could drop a newly added CA. It is therefore given
 * only complete, normalized blocks, and a file with a partial block is rejected.
 */

const PEM_BLOCK_PATTERN = /-----BEGIN ([A-Z0-9 ]+)-----((?:(?!-----)[\s\S])*)-----END \1-----/g;
/**
 * Matches a leftover BEGIN or END line, or a full line of base64. Deliberately narrow, because comments may contain
 * banners, rulers and fingerprints. It must not rescan a run of dashes or blank lines from each position, or a wrong
 * file would block the node for minutes.
 */
const PEM_BLOCK_FRAGMENT_PATTERN =
  /--\s*(?:BEGIN|END)[A-Z0-9 ]*(?:CERTIFICATE|KEY)\b|^[^\S\r\n]*(?=\S*[a-z])(?=\S*[A-Z])[A-Za-z0-9+/]{60,}\s*$/m;
const BASE64_LINE_PATTERN = /.{1,64}/g;

/**
 * Returns a file's PEM blocks in OpenSSL's canonical form, without the surrounding text. When only certificates are
 * wanted, an encrypted key is skipped, because some tools store both in one file.
 * @throws Error whose message refers to the file as "it", for the caller to prefix with the path
 */
export function readPem(path: string, wanted: 'certificates' | 'key' = 'certificates'): string {
  // Comments may be in any encoding, and a binary certificate gets its own message below.
  const text = readTextFile(path, { allowsInvalidBytes: true, allowsNul: true });
  if (PEM_BLOCK_FRAGMENT_PATTERN.test(text.replaceAll(PEM_BLOCK_PATTERN, '')))
    throw new Error('it contains an incomplete PEM block');
  const all = [...text.matchAll(PEM_BLOCK_PATTERN)];
  const unencrypted = all.filter(
    ([, kind, content]) => !content?.includes('Proc-Type') && kind !== 'ENCRYPTED PRIVATE KEY',
  );
  if (unencrypted.length < all.length && (unencrypted.length === 0 || wanted === 'key'))
    throw new Error('it has a passphrase; remove it with `openssl pkey`');
  const blocks = unencrypted.map(([, kind, content = '']) => {
    const lines = content.replaceAll(/\s/g, '').match(BASE64_LINE_PATTERN) ?? [];
    return [`-----BEGIN ${kind}-----`, ...lines, `-----END ${kind}-----`, ''].join('\n');
  });
  if (blocks.length === 0)
    throw new Error('it has no PEM block (-----BEGIN …); `openssl x509 -inform der` converts a binary certificate');
  return blocks.join('');
}

/** Parses the certificates in the output of `readPem`, in file order. */
export function parseCertificates(pem: string): X509Certificate[] {
  const certificates = [...pem.matchAll(PEM_BLOCK_PATTERN)].filter(([, kind]) => kind === 'CERTIFICATE');
  if (certificates.length === 0) throw new Error('it has no certificate');
  return certificates.map(([block]) => new X509Certificate(block));
}
