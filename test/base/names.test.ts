import type { LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { afterEach, describe, expect, it } from 'vitest';
import { createLookup } from '../../src/base/names.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { type NameAnswer, type NameServer, startNameServer } from '../support/name-server.ts';

const HOSTS_FILE =
  process.platform === 'win32' ? `${process.env['SystemRoot']}\\System32\\drivers\\etc\\hosts` : '/etc/hosts';

const opened: NameServer[] = [];
afterEach(async () => {
  await Promise.all(opened.splice(0).map((server) => server.close()));
});

async function createWorld(
  answerTo: (name: string) => NameAnswer,
  files: Record<string, string> = {},
  waitForSlowServers = false,
) {
  const server = await startNameServer(answerTo);
  opened.push(server);
  const clock = createManualClock();
  const lookup = createLookup({
    clock: clock.clock,
    waitForSlowServers,
    servers: [server.address],
    readFile: (path) => files[path] ?? '',
    systemLookup: async (name) => {
      if (name === 'ada.local') return [{ address: '127.0.0.9', family: 4 }];
      throw Object.assign(new Error(`getaddrinfo ENOTFOUND ${name}`), { code: 'ENOTFOUND' });
    },
  });
  return { clock, lookup, server };
}

function addressesOf(lookup: LookupFunction, name: string, options = {}): Promise<readonly string[]> {
  return new Promise((resolve, reject) => {
    lookup(name, { all: true, ...options }, (error, found) => {
      if (error === null) resolve((found as LookupAddress[]).map(({ address }) => address));
      else reject(error);
    });
  });
}

describe('the address of a name', () => {
  it('comes from the hosts file, or else from a name server', async () => {
    const hosts =
      '\xef\xbb\xbf10.0.0.6 ada\n127.0.0.1 localhost\r\n10.0.0.7\tAda ada.example # 10.0.0.8 eve\n::7 ada\n';
    const { lookup, server } = await createWorld((name) => (name === 'bob' ? '10.0.0.9' : null), {
      [HOSTS_FILE]: hosts,
    });
    expect(await addressesOf(lookup, 'ada')).toEqual(['10.0.0.7', '::7']);
    expect(await addressesOf(lookup, 'ada', { family: 6 })).toEqual(['::7']);
    expect(server.asked).toEqual([]);
    expect(await addressesOf(lookup, 'bob')).toEqual(['10.0.0.9']);
  });

  it('is asked for with the search domains of resolv.conf, in the order that the dots of the name require', async () => {
    const resolver =
      'domain overruled\nnameserver 10.0.0.1\nsearch ns.svc.cluster.local svc.cluster.local\noptions edns0 ndots:2\n';
    const { lookup, server } = await createWorld(
      (name) => (['node-1.raftkv.svc.cluster.local', 'a.b.c', 'd'].includes(name) ? '10.0.0.1' : null),
      { '/etc/resolv.conf': resolver },
    );
    for (const name of ['node-1.raftkv', 'a.b.c', 'd.']) expect(await addressesOf(lookup, name)).toEqual(['10.0.0.1']);
    expect([...new Set(server.asked)]).toEqual([
      'node-1.raftkv.ns.svc.cluster.local',
      'node-1.raftkv.svc.cluster.local',
      'a.b.c',
      'd',
    ]);
  });

  it('is the last one while the name server is silent, after a short wait', async () => {
    let answer: NameAnswer = '10.0.0.1';
    const { clock, lookup } = await createWorld(() => answer);
    await addressesOf(lookup, 'ada');
    answer = 'silent';
    const found = addressesOf(lookup, 'ada');
    clock.advance(300);
    expect(await found).toEqual(['10.0.0.1']);
  });

  it('is the last one if the name is no longer known', async () => {
    let answer: NameAnswer = '10.0.0.1';
    const { lookup } = await createWorld(() => answer);
    await addressesOf(lookup, 'ada.invalid');
    answer = null;
    expect(await addressesOf(lookup, 'ada.invalid')).toEqual(['10.0.0.1']);
  });

  it("comes from the system's resolver if DNS does not know the name", async () => {
    const { lookup } = await createWorld(() => null);
    expect(await addressesOf(lookup, 'ada.local')).toEqual(['127.0.0.9']);
  });

  it('that never was known is an error', async () => {
    const { lookup } = await createWorld(() => null);
    await expect(addressesOf(lookup, 'ada.invalid')).rejects.toMatchObject({ code: 'ENOTFOUND' });
  });

  it('is looked up once for all that ask at the same time, and delays no other name', { tags: 'long' }, async () => {
    const { lookup, server } = await createWorld((name) => (name === 'dead' ? 'silent' : '10.0.0.1'));
    const dead = Array.from({ length: 20 }, () => addressesOf(lookup, 'dead'));
    expect(await addressesOf(lookup, 'ada')).toEqual(['10.0.0.1']);
    const errors = await Promise.all(dead.map((asked) => asked.then(String, (error) => error.code)));
    expect([...new Set(errors)]).toEqual(['ETIMEOUT']);
    // An IPv4 and an IPv6 question, each repeated once.
    expect(server.asked.filter((name) => name === 'dead')).toHaveLength(4);
  });

  it('is learned from name servers that are too slow for one lookup, and is the answer to a later one', {
    tags: 'long',
  }, async () => {
    // The first lookup asks for the IPv4 and the IPv6 address, each twice. Then the slow lookup asks.
    const isSlowLookup = () => [5, 6].includes(server.asked.length);
    const { lookup, server } = await createWorld(() => (isSlowLookup() ? '10.0.0.1' : 'silent'), {}, true);
    await expect(addressesOf(lookup, 'ada')).rejects.toMatchObject({ code: 'ETIMEOUT' });
    expect(await addressesOf(lookup, 'ada')).toEqual(['10.0.0.1']);
  });
});
