import { spawnSync } from 'node:child_process';

/** Runs `openssl`, to check certificates with an independent implementation. */

/** The `openssl` of macOS is LibreSSL, which lacks options that the tests use. */
export const hasOpenssl = `${spawnSync('openssl', ['version']).stdout}`.startsWith('OpenSSL');

/** Returns the certificate's violations of RFC 5280; empty if there are none. */
export function verifyStrictly(caFile: string, certificateFile: string): string {
  const options = ['-x509_strict', '-no-CApath', '-no-CAstore', '-CAfile', caFile];
  const { status, stdout, stderr } = spawnSync('openssl', ['verify', ...options, certificateFile]);
  return status === 0 ? '' : `${stdout}${stderr}`;
}
