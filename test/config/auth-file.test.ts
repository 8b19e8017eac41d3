import { chmodSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { readAuthFile } from '../../src/config/auth-file.ts';
import { platformHas } from '../support/platform.ts';

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-auth-'));
});
afterAll(() => rmSync(folder, { recursive: true }));

function write(content: string | Buffer): string {
  const file = join(folder, 'passwords');
  rmSync(file, { force: true });
  writeFileSync(file, content, { mode: 0o600 });
  return file;
}

function rejectionMessage(content: string | Buffer): string {
  try {
    readAuthFile(write(content));
  } catch (error) {
    if (error instanceof RaftkvError && error.code === 'AUTH_FILE_INVALID') return error.message;
    throw error;
  }
  throw new Error('the file was accepted');
}

const longest = `${'u'.repeat(256)}:${'p'.repeat(256)}\n`;

describe('the auth file', () => {
  it('parses each line into a user and a password, split at the first colon', () => {
    expect(readAuthFile(write('ada:secret\nbob:pa:ss\nada:second')).credentials).toEqual([
      { user: 'ada', password: 'secret' },
      { user: 'bob', password: 'pa:ss' },
      { user: 'ada', password: 'second' },
    ]);
  });

  it('treats everything after the colon as the password, like memcached', () => {
    const { credentials } = readAuthFile(write('ada:love lace\neve:à\n'));
    expect(credentials.map(({ password }) => password)).toEqual(['love lace', '\xc3\xa0']);
  });

  const text = 'jörg:straße\nada:secret\n';
  it.each<[how: string, content: string | Buffer]>([
    ['as editors on Linux save it', text],
    ['with a byte-order mark', `\uFEFF${text}`],
    ['in UTF-16, as PowerShell writes it', Buffer.from(`\uFEFF${text}`, 'utf16le')],
    ['with the line ends of Windows', text.replaceAll('\n', '\r\n')],
    ['with the line ends of old spreadsheets', text.replaceAll('\n', '\r')],
    ['without a line end', text.trimEnd()],
    ['with empty lines', `\n${text.replaceAll('\n', '\n  \n')}\n\n`],
  ])('%s yields the bytes that clients send', (_how, content) => {
    expect(readAuthFile(write(content)).credentials).toEqual([
      { user: 'j\xc3\xb6rg', password: 'stra\xc3\x9fe' },
      { user: 'ada', password: 'secret' },
    ]);
  });

  it('accepts input up to its limits and rejects anything longer', () => {
    expect(readAuthFile(write(longest.repeat(256))).credentials).toHaveLength(256);
    expect(rejectionMessage(longest.repeat(257))).toMatch(/257 entries; at most 256 are allowed/);
    expect(rejectionMessage(`u${longest}`)).toMatch(/line 1 has a user name of more than 256 bytes/);
    expect(rejectionMessage(longest.replace('\n', 'p'))).toMatch(/line 1 has a password of more than 256 bytes/);
  });

  it.each([
    ['', /has no logins: no client could log in/],
    ['\n \n', /has no logins: no client could log in/],
    ['#ada:topsecret\n', /has no logins/],
    ['# users\ntopsecret\nada:topsecret\n', /line 2 has no colon/],
    ['ada:topsecret\n:topsecret\n', /line 2 has no user/],
    ['topsecret:\n', /line 1 has no password/],
    ['ada: topsecret\n', /line 1 has a password that begins or ends with a space/],
    ['ada:topsecret\t\n', /line 1 has a password that begins or ends with a space/],
    ['ada: \n', /line 1 has a password that begins or ends with a space/],
    ['ada lovelace:topsecret\n', /line 1 has a space before the colon/],
    ['ada:top\0secret\n', /cannot be read: line 1 is not UTF-8 text/],
    [Buffer.from('ada:topsecret\nbob:töpsecret\n', 'latin1'), /line 2 is not UTF-8 text/],
  ])('rejects %j with the line number, without quoting the line', (content, message) => {
    expect(rejectionMessage(content)).toMatch(message);
    expect(rejectionMessage(content)).not.toMatch(/secret|ada|bob/);
  });

  it('must exist', () => {
    expect(() => readAuthFile(join(folder, 'none'))).toThrow(/none cannot be read: it does not exist/);
  });

  it.runIf(platformHas('file modes'))('causes a warning if it is world-readable', () => {
    const file = write('ada:secret\n');
    expect(readAuthFile(file).warnings).toEqual([]);
    chmodSync(file, 0o644);
    expect(readAuthFile(file).warnings).toEqual([expect.stringContaining('chmod 600')]);
  });
});

describe('a comment in the auth file', () => {
  it.each(['#user:password', '# bob:secret', '\t# users', '#', ';bob:secret', '//bob:secret'])(
    'is ignored: %j',
    (line) => {
      expect(readAuthFile(write(`${line}\nada:secret\n`))).toEqual({
        credentials: [{ user: 'ada', password: 'secret' }],
        warnings: [],
      });
    },
  );
});

describe("a template's placeholder in the auth file", () => {
  it.each([
    ...['<no value>', '<%= secret %>', `\${secret}`, `"\${secret}"`, '$(cat secret)', '{{ secret }}', '#{secret}'].map(
      (password) => `app:${password}`,
    ),
    '{{user}}:secret',
    `\${LOGIN:-secret}`,
  ])('is refused with its line, without being quoted: %j', (line) => {
    expect(rejectionMessage(`ada:topsecret\n${line}\n`)).toMatch(/line 2 has a template's placeholder/);
    expect(rejectionMessage(`ada:topsecret\n${line}\n`)).not.toMatch(/secret|app/);
  });

  it.each(['<secret', 'a<secret>', `\${a}secret`, '{secret}', '(secret)', '[secret]'])(
    'is not suspected in the password %j',
    (password) => {
      expect(readAuthFile(write(`ada:${password}`)).credentials).toEqual([{ user: 'ada', password }]);
    },
  );
});

describe('an auth file in another format', () => {
  const digest = 'secretJ3k1xQ0pLm9vB7dE';
  it.each([
    `app:$apr1$r31sAlt.$${digest}`,
    `app:$2y$05$${digest}${digest}123456789`,
    `app:{SHA}${digest}abcde=`,
    `app:{SSHA}${digest}abcde=`,
    `app:$1$salt$${digest}`,
    `app:$6$rounds=5000$salt$${digest}${digest}:19000:0:99999:7:::`,
    `app:$y$j9T$salt$${digest}`,
    `app:$7$101$c2FsdA==$${digest}==`,
    `app:$argon2id$v=19$m=65536,t=3,p=4$c2FsdA$${digest}`,
    `app:SCRAM-SHA-256$4096:c2FsdA==$${digest}`,
    'app:x:1000:1000:secret:/home/app:/bin/sh',
    'app:!:19000:0:99999:7:::',
    '{"app":"secret"}',
    '{\n  "app": "secret"\n}',
  ])('is refused without being quoted: %j', (content) => {
    expect(rejectionMessage(content)).toMatch(/takes plain passwords/);
    expect(rejectionMessage(content)).not.toMatch(/secret|app/);
  });

  it.each([
    ...['#secret', 'se#cret', 'secret # note', '//secret', '$ecret', '$1$money$', '$2y$ecret', '$6$a$b', '{SHA}rk'],
    ...['{"a":1}', 'x:1:2', `v2:${'0f'.repeat(16)}`, '0f'.repeat(32), `${digest}abcde=`, 'abJnggxhB/yWI'],
  ])('is not suspected because of the password %j', (password) => {
    expect(readAuthFile(write(`ada:${password}`)).credentials).toEqual([{ user: 'ada', password }]);
  });
});
