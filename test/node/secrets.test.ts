import { mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeEach, describe, expect, it } from 'vitest';
import type { Logger } from '../../src/base/logger.ts';
import { nodeUri } from '../../src/base/node-names.ts';
import type { TlsIdentity } from '../../src/base/tls.ts';
import type { Config, TlsConfig } from '../../src/config/schema.ts';
import type { LoaderOptions } from '../../src/node/file-loader.ts';
import { loadSecrets } from '../../src/node/secrets.ts';
import { fakeConfig } from '../cli/fake-cluster.ts';
import { newAuthority } from '../support/certificates.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { platformHas } from '../support/platform.ts';

const folder = mkdtempSync(join(tmpdir(), 'raftkv-secrets-'));
afterAll(() => rmSync(folder, { recursive: true }));

const DAY_MS = 24 * 3600 * 1000;
const base = fakeConfig(3);
const paths = { ca: join(folder, 'ca.crt'), cert: join(folder, 'node-{id}.crt'), key: join(folder, 'node-{id}.key') };
const authFile = join(folder, 'passwords');
let logged: { level: string; message: string }[];
const record = (level: string) => (_fields: object, message: string) => void logged.push({ level, message });
const logger: Logger = { debug: record('debug'), info: record('info'), warn: record('warn'), error: record('error') };
let manual: ReturnType<typeof createManualClock>;
let options: LoaderOptions;
beforeEach(() => {
  logged = [];
  manual = createManualClock();
  options = {
    logger,
    clock: { ...manual.clock, wallMs: () => Date.now() + manual.clock.monotonicMs() },
  };
});

/** Gives the node time to detect a change, and to see that the files have stopped changing. */
async function look(): Promise<void> {
  for (let looks = 0; looks < 2; looks++) {
    const { length } = manual.scheduled;
    manual.advance(1_000);
    await manual.until(() => manual.scheduled.length > length);
  }
}

async function writeIdentity(nodeId = 1): Promise<TlsIdentity> {
  const identity = await (await newAuthority()).node(nodeId, base.cluster);
  writeFileSync(paths.ca, identity.ca);
  writeFileSync(join(folder, 'node-1.crt'), identity.cert);
  writeFileSync(join(folder, 'node-1.key'), identity.key, { mode: 0o600 });
  return identity;
}

const secured = (changes: Partial<TlsConfig> = {}): Config => ({
  ...base,
  authFile,
  tls: { ...paths, clients: 'mutual', admin: 'encrypted', peers: 'mutual', ...changes },
});

describe('the secrets of a node', () => {
  it.each([
    { text: '# ada:secret\n', isRevoked: true, log: 'has no logins' },
    { text: '', isRevoked: false, log: 'to revoke every login, leave a comment' },
  ])('with the last login replaced by $text, revoke it: $isRevoked', async ({ text, isRevoked, log }) => {
    writeFileSync(authFile, 'ada:secret\n', { mode: 0o600 });
    const config = { ...base, authFile };
    const secrets = await loadSecrets(config, 1, options);
    const ada = secrets.access.credentials?.authenticate('ada', 'secret');
    const watcher = secrets.watch(() => {});
    writeFileSync(authFile, text);
    await look();
    watcher.stop();
    expect(ada).toMatchObject({ isRevoked });
    expect(secrets.access.credentials?.authenticate('ada', 'secret')).toBe(isRevoked ? null : ada);
    expect(logged.map(({ message }) => message)).toContainEqual(expect.stringContaining(log));
    await expect(loadSecrets(config, 1, options)).rejects.toMatchObject({ code: 'AUTH_FILE_INVALID' });
  });

  describe('with an invalid authFile', () => {
    const ALL = ['ada:secret', 'bob:old', 'bob:new', 'jörg:straße'];

    async function startNode() {
      writeFileSync(authFile, ALL.join('\n'), { mode: 0o600 });
      const { access, watch, reloadWarnings } = await loadSecrets({ ...base, authFile }, 1, options);
      const { reload, stop } = watch(() => {});
      stop();
      const logIn = (login: string) => {
        const [user = '', password = ''] = Buffer.from(login).toString('latin1').split(':');
        return access.credentials?.authenticate(user, password);
      };
      const change = (content: string | Buffer | null) => {
        if (content === null) rmSync(authFile);
        else writeFileSync(authFile, content);
        return reload();
      };
      return { logIn, change, reloadWarnings };
    }

    it.each<[string, string | Buffer | null, string[]]>([
      ['a removed user', 'ada:secret\njörg:straße\neve', ['ada:secret', 'jörg:straße']],
      ['a removed password', 'ada:secret\nbob:new\neve', ['ada:secret', 'bob:new']],
      ['a comment without a marker', 'ada:secret\nbob has left', ['ada:secret']],
      ['a comment as its only valid line', '# ada:secret\neve', []],
      ['a line in another encoding', Buffer.from('ada:secret\n# für\nbob:nöw', 'latin1'), ALL.slice(0, 3)],
      ['too many lines', 'ada:secret\n'.repeat(257), ['ada:secret']],
      ['a space for a colon', 'ada secret\njörg straße', ['ada:secret', 'jörg:straße']],
      ['placeholders for passwords', `ada:<no value>\nbob:\${BOB}`, ALL.slice(0, 3)],
      ['empty and padded passwords', 'ada:\nbob: ', ALL.slice(0, 3)],
      ['a placeholder for a login', 'ada:secret\n<no value>', ALL],
      ['a placeholder for a user', 'ada:secret\n{{ user }}:old', ['ada:secret', 'bob:old']],
      ['only an error message', 'Error: permission denied\n', ALL],
      ['JSON', '{"errors":[]}', ALL],
      ['nothing', ' \n', ALL],
      ['been deleted', null, ALL],
    ])('that has %s, keep the logins that it may still have', async (_, content, kept) => {
      const { logIn, change, reloadWarnings } = await startNode();
      const users = new Map(ALL.map((login) => [login, logIn(login)]));
      await change(content);
      expect(ALL.filter(logIn)).toEqual(kept);
      expect(ALL.filter((login) => !users.get(login)?.isRevoked)).toEqual(kept);
      expect(reloadWarnings()).toEqual([expect.stringContaining('authFile')]);
    });

    it('gain no login, and regain none, until the file is valid', async () => {
      const { logIn, change, reloadWarnings } = await startNode();
      const logins = ['ada:secret', 'ada:<no value>', 'bob:old', 'eve:secret'];
      for (const content of ['ada:<no value>\neve:secret', 'ada:secret\nbob:<no value>', '']) {
        await change(content);
        expect(logins.filter(logIn)).toEqual(['ada:secret']);
      }
      await change('bob:old\neve:secret');
      expect(logins.filter(logIn)).toEqual(['bob:old', 'eve:secret']);
      expect(reloadWarnings()).toEqual([]);
    });
  });

  it('are empty if the configuration names none', async () => {
    const {
      access: { credentials },
      tls,
    } = await loadSecrets(base, 1, options);
    expect({ credentials, tls }).toEqual({ credentials: null, tls: { peers: null, clients: null, admin: null } });
  });

  it('are required on each port as configured', async () => {
    const identity = await writeIdentity();
    writeFileSync(authFile, 'ada:secret\n', { mode: 0o600 });
    const {
      access: { credentials },
      tls,
    } = await loadSecrets(secured(), 1, options);
    expect(credentials?.authenticate('ada', 'secret')?.name).toBe('ada');
    expect(tls).toEqual({
      peers: identity,
      clients: { identity, clientCertificates: 'required' },
      admin: { identity, clientCertificates: 'none' },
    });
    const mutual = await loadSecrets(secured({ admin: 'mutual' }), 1, options);
    expect(mutual.tls.admin).toEqual({ identity, clientCertificates: 'requested' });
    const plain = await loadSecrets(secured({ clients: 'plain', peers: 'plain' }), 1, options);
    expect(plain.tls).toEqual({ peers: null, clients: null, admin: { identity, clientCertificates: 'none' } });
  });

  it('are reloaded file by file, and kept if a file is invalid', async () => {
    await writeIdentity();
    writeFileSync(authFile, 'ada:secret\n', { mode: 0o600 });
    const {
      access: { credentials },
      watch,
    } = await loadSecrets(secured(), 1, options);
    const replaced: TlsIdentity[] = [];
    const { reload } = watch((identity) => replaced.push(identity));
    const other = await writeIdentity();
    writeFileSync(authFile, 'ada secret\n');
    await reload();
    expect(replaced).toEqual([other]);
    expect(credentials?.authenticate('ada', 'secret')?.name).toBe('ada');
    expect(logged.filter(({ level }) => level === 'error')).toEqual([
      { level: 'error', message: expect.stringMatching(/line 1 has no colon; keeping the previously loaded files/) },
    ]);

    writeFileSync(paths.ca, (await (await newAuthority()).client()).ca);
    await reload();
    expect(replaced).toHaveLength(1);
    expect(logged.at(-1)?.message).toMatch(
      /no CA certificate in ca has signed .*; keeping the previously loaded files/,
    );

    writeFileSync(join(folder, 'node-1.key'), 'no key');
    writeFileSync(authFile, 'ada:better\n');
    await reload();
    expect(replaced).toHaveLength(1);
    expect(credentials?.authenticate('ada', 'secret')).toBeNull();
    expect(credentials?.authenticate('ada', 'better')?.name).toBe('ada');
    expect(logged.at(-1)).toMatchObject({
      level: 'error',
      message: expect.stringMatching(/node-1.key cannot be used/),
    });
  });

  it('keep the previous permissions while that file is invalid, without keeping a removed password', async () => {
    const permissionsFile = join(folder, 'permissions.json');
    const grant = (read: unknown) =>
      writeFileSync(permissionsFile, JSON.stringify({ users: { ada: { admin: 'full' }, bob: { read } } }));
    grant(['a']);
    writeFileSync(authFile, 'ada:secret\nbob:old\nbob:new\n', { mode: 0o600 });
    const {
      access: { credentials },
      watch,
    } = await loadSecrets({ ...base, authFile, permissionsFile }, 1, options);
    const [old, bob] = ['old', 'new'].map((password) => credentials?.authenticate('bob', password));
    const readable = () => bob?.grants?.read.prefixes.map(String);
    const { stop } = watch(() => {});

    grant('bc');
    writeFileSync(authFile, 'ada:secret\nbob:new\n');
    await look();
    expect([readable(), old?.isRevoked, bob?.isRevoked]).toEqual([['a'], true, false]);
    expect(logged.filter(({ level }) => level === 'error')).toEqual([
      { level: 'error', message: expect.stringMatching(/line 1: users.bob.read: .*keeping the previously loaded/) },
    ]);

    grant(['bcd']);
    await look();
    expect(readable()).toEqual(['bcd']);
    stop();
  });

  it('are reloaded only when their files have changed', async () => {
    await writeIdentity();
    writeFileSync(authFile, 'ada:secret\n', { mode: 0o600 });
    const {
      access: { credentials },
      watch,
    } = await loadSecrets(secured(), 1, options);
    // Changed between the initial load and the first poll.
    const second = await writeIdentity();
    const replaced: TlsIdentity[] = [];
    const { stop } = watch((identity) => replaced.push(identity));
    await look();
    expect(replaced).toEqual([second]);

    logged = [];
    await look();
    expect(logged).toEqual([]);

    const third = await writeIdentity();
    await look();
    expect(replaced).toEqual([second, third]);
    expect(logged.filter(({ level }) => level === 'info')).toEqual([
      { level: 'info', message: expect.stringContaining('reloaded certificate') },
    ]);

    writeFileSync(authFile, 'ada:better\n');
    await look();
    expect([credentials?.authenticate('ada', 'better')?.name, replaced.length]).toEqual(['ada', 2]);
    stop();
    expect(manual.pending()).toBe(0);
  });

  it('are kept while a certificate lacks its key, which is reported once', async () => {
    await writeIdentity();
    writeFileSync(authFile, 'ada:secret\n', { mode: 0o600 });
    const { watch } = await loadSecrets(secured(), 1, options);
    const replaced: TlsIdentity[] = [];
    watch((identity) => replaced.push(identity));
    const next = await (await newAuthority()).node(1, base.cluster);
    writeFileSync(join(folder, 'node-1.crt'), next.cert);
    await look();
    await look();
    expect(replaced).toEqual([]);
    expect(logged.filter(({ level }) => level === 'error')).toEqual([
      { level: 'error', message: expect.stringMatching(/node-1.key is not the key of .*; keeping the previously/) },
    ]);
    writeFileSync(join(folder, 'node-1.key'), next.key);
    writeFileSync(paths.ca, next.ca);
    await look();
    expect(replaced).toEqual([next]);
  });

  it('are found again after their directory was temporarily missing', async () => {
    const certs = join(folder, 'certs');
    const tls = { ca: join(certs, 'ca'), cert: join(certs, 'cert'), key: join(certs, 'key') };
    const publish = async () => {
      const identity = await (await newAuthority()).node(1, base.cluster);
      mkdirSync(certs);
      for (const part of ['ca', 'cert', 'key'] as const) writeFileSync(tls[part], identity[part], { mode: 0o600 });
      return identity;
    };
    await publish();
    const { watch } = await loadSecrets({ ...secured(tls), authFile: undefined }, 1, options);
    const replaced: TlsIdentity[] = [];
    watch((identity) => replaced.push(identity));
    rmSync(certs, { recursive: true });
    await look();
    expect(logged.at(-1)?.message).toMatch(/ca cannot be used: the directory \S+[\\/]certs does not exist; keeping/);
    const next = await publish();
    await look();
    expect(replaced).toEqual([next]);
  });

  it('cause a daily warning from 30 days before a certificate expires, including the CA certificate', async () => {
    const validity = { notBefore: new Date(Date.now() - DAY_MS), notAfter: new Date(Date.now() + 31.5 * DAY_MS) };
    const uris = [nodeUri(base.cluster, 1)];
    const authority = await newAuthority();
    const own = await authority.issue({ commonName: 'node 1', uris, hosts: ['localhost'], validity });
    writeFileSync(paths.ca, own.ca);
    writeFileSync(join(folder, 'node-1.crt'), own.cert);
    writeFileSync(join(folder, 'node-1.key'), own.key, { mode: 0o600 });
    const { watch } = await loadSecrets({ ...secured(), authFile: undefined }, 1, options);
    const { stop } = watch(() => {});
    const warnings = () => {
      const messages = logged.map(({ message }) => /certificate (\S+ \S+) in .* (expired|expires) on/.exec(message));
      logged = [];
      return messages.map((match) => match?.slice(1).join(' '));
    };
    const nextDay = async () => {
      manual.advance(DAY_MS);
      await new Promise(setImmediate);
    };
    // The test CA is valid for one day.
    expect(warnings()).toEqual(['CN=test CA expires']);
    await nextDay();
    expect(warnings()).toEqual(['CN=test CA expired']);
    await nextDay();
    expect(warnings()).toEqual(['CN=node 1 expires', 'CN=test CA expired']);
    await nextDay();
    expect(warnings()).toEqual(['CN=node 1 expires', 'CN=test CA expired']);
    stop();
    expect(manual.pending()).toBe(0);
  });

  it.runIf(platformHas('unprivileged symlinks'))(
    'are reloaded if a symlink next to them is replaced, as Kubernetes does',
    async () => {
      const mounted = join(folder, 'mounted');
      const publish = async (name: string) => {
        const identity = await (await newAuthority()).node(1, base.cluster);
        mkdirSync(join(mounted, name), { recursive: true });
        for (const part of ['ca', 'cert', 'key'] as const) {
          writeFileSync(join(mounted, name, part), identity[part], { mode: 0o600 });
        }
        symlinkSync(name, join(mounted, '..data_tmp'));
        renameSync(join(mounted, '..data_tmp'), join(mounted, '..data'));
        return identity;
      };
      await publish('..first');
      for (const part of ['ca', 'cert', 'key']) symlinkSync(join('..data', part), join(mounted, part));
      const config = secured({ ca: join(mounted, 'ca'), cert: join(mounted, 'cert'), key: join(mounted, 'key') });
      const { watch } = await loadSecrets({ ...config, authFile: undefined }, 1, options);
      const replaced: TlsIdentity[] = [];
      const { stop } = watch((identity) => replaced.push(identity));
      await look();
      const next = await publish('..second');
      await look();
      expect(replaced).toEqual([next]);
      stop();
    },
  );
});
