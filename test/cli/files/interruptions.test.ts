import { createPrivateKey, X509Certificate } from 'node:crypto';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { readCa } from '../../../src/cli/certificates/certificate-files.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';
import { platformHas } from '../../support/platform.ts';

/** Records what a kill would leave after each file operation of a command, and reruns the command from there. */

/** Contents by path, with null for a directory. */
type State = ReadonlyMap<string, string | null>;

const OPERATIONS = ['open', 'writeFile', 'mkdir', 'rename', 'link', 'rm', 'rmdir'];

let folder: string;
beforeEach(() => {
  folder = fs.mkdtempSync(join(tmpdir(), 'raftkv-interrupted-'));
});
afterEach(() => fs.rmSync(folder, { recursive: true }));

const at = (name: string) => join(folder, name);
const read = (name: string) => fs.readFileSync(at(name), 'utf8');
const isStaged = (name: string) => /tmp(\/|$)/.test(name);
const raftkv = (line: string) => runCommandInProcess(line.split(' ').map((word) => word.replace(/^\.\/(.*)/, at)));

function readState(): State {
  const names = fs.readdirSync(folder, { recursive: true, encoding: 'utf8' }).sort();
  return new Map(names.map((name) => [name, fs.statSync(at(name)).isFile() ? read(name) : null]));
}

function restore(state: State): void {
  for (const name of fs.readdirSync(folder)) fs.rmSync(at(name), { recursive: true });
  for (const [name, content] of state) {
    if (content === null) fs.mkdirSync(at(name));
    else fs.writeFileSync(at(name), content, { mode: 0o600 });
  }
}

/** Returns the distinct states, from the one before the command to the one after it. */
async function statesDuring(line: string): Promise<State[]> {
  const states = new Map<string, State>();
  let isRecording = false;
  const record = () => {
    if (isRecording) return;
    isRecording = true;
    const state = readState();
    // A staged file counts once, while it is still incomplete.
    const key = JSON.stringify([...state].map((entry) => (isStaged(entry[0]) ? entry[0] : entry)));
    if (!states.has(key)) states.set(key, state);
    isRecording = false;
  };
  record();
  const undo = OPERATIONS.flatMap((name) => [after(fs, `${name}Sync`, record), after(fs.promises, name, record)]);
  syncBuiltinESMExports();
  await raftkv(line).finally(() => {
    for (const each of undo) each();
    syncBuiltinESMExports();
  });
  return [...states.values()];
}

/** Calls `listener` after each call of a method. Returns a function that undoes this. */
function after(target: object, method: string, listener: () => void): () => void {
  const original = Reflect.get(target, method);
  Reflect.set(target, method, (...args: unknown[]) => {
    const result = original(...args);
    if (result instanceof Promise) return result.finally(listener);
    listener();
    return result;
  });
  return () => Reflect.set(target, method, original);
}

/** `check` runs after each rerun, and gets the state that the interruption had left. */
async function interruptEverywhere(line: string, check: (interrupted: State) => void): Promise<void> {
  const states = await statesDuring(line);
  expect(states.length).toBeGreaterThan(2);
  for (const state of states.slice(1, -1)) {
    for (const [name, content] of state)
      if (!isStaged(name)) expect([states[0]?.get(name), states.at(-1)?.get(name)], name).toContain(content);
    restore(state);
    const { code, stderr } = await raftkv(line);
    // Once its file has its name, `init` is complete, and refuses to replace it.
    if (line.startsWith('init') && state.has('cluster.json')) expect(stderr).toContain('cluster.json already exists');
    else expect({ code, stderr }).toEqual({ code: 0, stderr: expect.not.stringContaining('Warning') });
    expect([...readState().keys()].filter(isStaged)).toEqual([]);
    check(state);
  }
}

function expectKept(state: State, names: RegExp): void {
  for (const [name, content] of state) if (names.test(name)) expect(read(name), name).toContain(content);
}

function expectValidCertificates(directory: string): void {
  const authorities = readCa(at(directory)).trusted.map((pem) => new X509Certificate(pem));
  for (const name of ['node-1', 'admin', 'client']) {
    const certificate = new X509Certificate(read(`${directory}/${name}.crt`));
    expect(certificate.checkPrivateKey(createPrivateKey(read(`${directory}/${name}.key`)))).toBe(true);
    expect(authorities.some(({ publicKey }) => certificate.verify(publicKey))).toBe(true);
  }
}

describe('after an interruption at any step, a second run finishes', { tags: 'long', timeout: 300_000 }, () => {
  const INIT = 'init --hosts 127.0.0.1 --out ./cluster.json';
  const CERTS = 'certs --config ./cluster.json --out ./certs';

  it('init', () => interruptEverywhere(INIT, () => expect(JSON.parse(read('cluster.json')).nodes).toHaveLength(1)));

  it.each([
    ['', /\.(key|crt)$/],
    [' --missing', /\.(key|crt)$/],
    [' --renew', /ca\.(key|crt)$/],
    [' --new-authority', /(?<!ca)\.key$|\.crt$/],
  ])('certs%s', async (flag, kept) => {
    await raftkv(INIT);
    if (flag !== '') await raftkv(CERTS);
    if (flag === ' --missing') for (const kind of ['crt', 'key']) fs.rmSync(at(`certs/node-1.${kind}`));
    await interruptEverywhere(CERTS + flag, (state) => {
      expectKept(state, kept);
      expectValidCertificates('certs');
    });
  });

  describe.runIf(platformHas('file modes'))('in production:', () => {
    const PRODUCTION = 'init --production --out ./shop --archiver a --hosts';
    const BUNDLE = 'bundle --config ./shop/cluster.json';

    function expectCurrentBundles(hosts: readonly string[]): void {
      expect(fs.readdirSync(at('shop/machines')).sort()).toEqual(hosts);
      expect(JSON.parse(read('shop/cluster.json')).nodes).toMatchObject(hosts.map((host) => ({ host })));
      for (const host of hosts)
        for (const name of ['cluster.json', 'users.txt', 'certs/ca.crt'])
          expect(read(`shop/machines/${host}/etc/${name}`)).toBe(read(`shop/${name}`));
      expect(read('shop/clients/app/password')).toBe(
        read('shop/users.txt')
          .match(/(?<=^app:).*\n/gm)
          ?.at(-1),
      );
    }

    it('init --production', () => interruptEverywhere(`${PRODUCTION} a`, () => expectCurrentBundles(['a'])));

    it.each([
      ['--new-password app', 'a', ['a']],
      ['--add b', 'a', ['a', 'b']],
      ['--remove b', 'a,b', ['a']],
    ])('bundle %s', async (change, before, hosts) => {
      await raftkv(`${PRODUCTION} ${before}`);
      await interruptEverywhere(`${BUNDLE} ${change}`, (state) => {
        expectKept(state, /^shop\/(users\.txt|certs\/.*\.key)$/);
        expectCurrentBundles(hosts);
      });
    });

    it('bundle --remove-user', async () => {
      await raftkv(`${PRODUCTION} a`);
      await interruptEverywhere(`${BUNDLE} --remove-user prometheus`, () => {
        expectCurrentBundles(['a']);
        for (const name of ['users.txt', 'permissions.json', 'machines/a/etc/permissions.json'])
          expect(read(`shop/${name}`)).not.toContain('prometheus');
        expect(() => read('shop/clients/prometheus/password')).toThrow('ENOENT');
      });
    });

    it('bundle, which never writes a login that it then rejects', async () => {
      await raftkv(`${PRODUCTION} a`);
      expect(await statesDuring(`${BUNDLE} --new-password ${'x'.repeat(300)}`)).toHaveLength(1);
    });
  });
});
