import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { parseCertificates, readPem } from '../../src/config/pem.ts';

const released = resolve(import.meta.dirname, '../fixtures/tls-06fd9c8');
const folder = mkdtempSync(join(tmpdir(), 'raftkv-pem-'));
const file = join(folder, 'file.pem');
afterAll(() => rmSync(folder, { recursive: true }));

const one = readFileSync(join(released, 'ca.crt'), 'latin1');
const two = readFileSync(join(released, 'other-ca.crt'), 'latin1');
const both = one + two;

function read(content: string | Buffer): string {
  writeFileSync(file, content);
  return readPem(file);
}

describe('a PEM file', () => {
  it.each(['-', '\n'])('is read without hanging if it ends in a long run of %j', (filler) => {
    expect(read(one + filler.repeat(1_000_000))).toBe(one);
  });

  it.each<[how: string, content: string | Buffer]>([
    ['as OpenSSL writes it', both],
    ['with a byte-order mark before each certificate', `\uFEFF${one}\uFEFF${two}`],
    ['in UTF-16', Buffer.from(`\uFEFF${both}`, 'utf16le')],
    ['with the line ends of Windows', both.replaceAll('\n', '\r\n')],
    ['with an empty line behind each line', both.replaceAll('\n', '\n\n')],
    ['indented, as copied out of YAML', both.replaceAll(/^/gm, '    ')],
    ['on one line', both.replaceAll('\n', ' ')],
    ['without a line end', both.trimEnd()],
    [
      'with comments in another encoding',
      Buffer.from(`für Köln\n${one}# old, 2026-12-22\n${two}für immer\n`, 'latin1'),
    ],
    [
      'with the text of `openssl x509 -text`',
      `Certificate:\n    Data:\n        Version: 3 (0x2)\n${one}    30:44\n${two}`,
    ],
    [
      'with a heading, a ruler and a fingerprint',
      `# --- BEGIN internal authorities ---\n${'/'.repeat(80)}\n${'0af3'.repeat(16)}\n${both}`,
    ],
  ])('%s is normalized to canonical blocks', (_how, content) => {
    expect(read(content)).toBe(both);
    expect(parseCertificates(read(content))).toHaveLength(2);
  });

  it.each<[how: string, content: string, message: RegExp]>([
    ['half a certificate at its end', one + two.slice(0, 300), /contains an incomplete PEM block/],
    ['half a certificate before another', two.slice(0, 300) + one, /contains an incomplete PEM block/],
    ['a certificate without its first line', one + two.slice(two.indexOf('\n')), /an incomplete PEM block/],
    ['a certificate without both borders', one + two.replaceAll(/^-.*\n/gm, ''), /an incomplete PEM block/],
    ['a border that is too short', one + two.replaceAll('-----', '----'), /an incomplete PEM block/],
    ['a key with a passphrase', one.replaceAll('CERTIFICATE', 'ENCRYPTED PRIVATE KEY'), /it has a passphrase/],
    ['a binary certificate', '0\x82\x01\xc7', /no PEM block .* converts a binary certificate/],
    ['nothing', '', /no PEM block/],
  ])('with %s is rejected', (_how, content, message) => {
    expect(() => read(content)).toThrow(message);
  });

  it('may contain an encrypted key when only its certificates are read', () => {
    const withKey = two.replaceAll('CERTIFICATE', 'ENCRYPTED PRIVATE KEY') + one;
    expect(read(withKey)).toBe(one);
    expect(() => readPem(file, 'key')).toThrow('it has a passphrase');
  });

  it('yields no certificates if it contains none', () => {
    const key = read(readFileSync(join(released, 'ca.key')));
    expect(() => parseCertificates(key)).toThrow('it has no certificate');
  });
});
