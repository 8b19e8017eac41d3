import { once } from 'node:events';
import { type AddressInfo, connect, createServer, isIP, type LookupFunction, Server } from 'node:net';
import { text } from 'node:stream/consumers';
import { describe, expect, it, vi } from 'vitest';
import { findListenAddresses, hostAndPort, isWildcard, listen } from '../../src/base/addresses.ts';
import { createManualClock } from '../support/manual-clock.ts';
import { platformHas } from '../support/platform.ts';

describe('an address', () => {
  it('puts an IPv6 address in brackets', () => {
    expect([hostAndPort('::1', 80), hostAndPort('10.0.0.1', 80), hostAndPort('a.example', 80)]).toEqual([
      '[::1]:80',
      '10.0.0.1:80',
      'a.example:80',
    ]);
  });

  it('is a wildcard if it means all addresses of a machine', () => {
    const wildcards = ['0.0.0.0', '::', '0', '0:0:0:0:0:0:0:0', '::0', '00.0.0.0'];
    expect(wildcards.filter((host) => !isWildcard(host))).toEqual([]);
    expect(['::1', '10.0.0.0', 'node-0', '0a.example', 'fe80::1'].filter(isWildcard)).toEqual([]);
  });
});

describe('listening', () => {
  const options = (lookup: LookupFunction, clock = createManualClock(), warnings: string[] = []) => ({
    host: 'node-1.example',
    port: 0,
    portName: 'peer port',
    setting: 'peerPort',
    clock: clock.clock,
    logger: { warn: (_fields: object, message: unknown) => void warnings.push(String(message)) },
    lookup,
  });
  const failure = (code: string) => Object.assign(new Error(`it is ${code}`), { code });

  it('waits for a name that does not resolve yet, and warns once', async () => {
    const clock = createManualClock();
    const warnings: string[] = [];
    const failures = ['ENOTFOUND', 'ETIMEOUT'];
    const server = createServer();
    const lookup: LookupFunction = (_name, _options, callback) => {
      const code = failures.shift();
      callback(code === undefined ? null : failure(code), '127.0.0.1', 4);
    };
    const listening = listen(server, options(lookup, clock, warnings));
    for (const tries of [1, 2]) {
      await clock.until(() => clock.scheduled.length === tries);
      clock.advance(1_000);
    }
    await listening;
    expect(server.listening).toBe(true);
    expect(warnings).toEqual(['waiting for the name node-1.example to be resolved']);
    await new Promise((resolve) => server.close(resolve));
  });

  /** Two loopback addresses that exist on every Linux system, standing in for 127.0.0.1 and ::1. */
  const both: LookupFunction = (_name, { all }, callback) => {
    const addresses = ['127.0.0.2', '127.0.0.3'].map((address) => ({ address, family: 4 }));
    callback(null, all === true ? addresses : '127.0.0.2', 4);
  };
  const greetingAt = async (host: string, port: number) => text(connect({ host, port }));

  it.runIf(platformHas('loopback addresses besides 127.0.0.1'))(
    'accepts connections on both addresses of localhost until it is closed',
    async () => {
      const server = createServer((socket) => socket.end('hello'));
      await listen(server, { ...options(both), host: 'localhost' });
      const { port } = server.address() as AddressInfo;
      expect(await Promise.all(['127.0.0.2', '127.0.0.3'].map((host) => greetingAt(host, port)))).toEqual([
        'hello',
        'hello',
      ]);
      await new Promise((resolve) => server.close(resolve));
      for (const host of ['127.0.0.2', '127.0.0.3'])
        await expect(greetingAt(host, port)).rejects.toMatchObject({ code: 'ECONNREFUSED' });
    },
  );

  it.runIf(platformHas('loopback addresses besides 127.0.0.1'))(
    'finishes closing only when the connections on both addresses are closed',
    async () => {
      const server = createServer();
      await listen(server, { ...options(both), host: 'localhost' });
      const accepted = once(server, 'connection');
      const client = connect({ host: '127.0.0.3', port: (server.address() as AddressInfo).port });
      const [socket] = await accepted;
      const closed = new Promise<boolean>((resolve) => server.close(() => resolve(socket.destroyed)));
      await once(server, 'close');
      socket.destroy();
      client.destroy();
      expect(await closed).toBe(true);
    },
  );

  it.runIf(platformHas('loopback addresses besides 127.0.0.1'))(
    'serves both addresses of localhost in the same way',
    async () => {
      const server = createServer((socket) => socket.end('hello', () => socket.destroy()));
      const listenSpy = vi.spyOn(Server.prototype, 'listen');
      await listen(server, { ...options(both), host: 'localhost' });
      const { port } = server.address() as AddressInfo;
      const greetings = await Promise.all(['127.0.0.2', '127.0.0.3'].map((host) => greetingAt(host, port)));
      expect(greetings).toEqual(['hello', 'hello']);
      const failed = once(server, 'error');
      const twin = listenSpy.mock.contexts.findLast((each) => each !== server) as Server;
      twin.emit('error', failure('EMFILE'));
      expect(await failed).toMatchObject([{ code: 'EMFILE' }]);
      await new Promise((resolve) => server.close(resolve));
    },
  );

  it.runIf(platformHas('loopback addresses besides 127.0.0.1'))(
    'fails if another process owns one of the addresses of localhost',
    async () => {
      const other = createServer().listen(0, '127.0.0.3');
      await once(other, 'listening');
      const { port } = other.address() as AddressInfo;
      const server = createServer();
      await expect(listen(server, { ...options(both), host: 'localhost', port })).rejects.toMatchObject({
        code: 'PORT_UNAVAILABLE',
        message: expect.stringContaining('127.0.0.3'),
      });
      expect(server.listening).toBe(false);
      await new Promise((resolve) => other.close(resolve));
    },
  );

  it('uses only the addresses of localhost that the machine has', async () => {
    const lookup: LookupFunction = (_name, _options, callback) =>
      callback(null, [
        // Reserved for documentation, so no machine has this address.
        { address: '192.0.2.1', family: 4 },
        { address: '127.0.0.1', family: 4 },
      ]);
    const server = createServer();
    await listen(server, { ...options(lookup), host: 'localhost' });
    expect(server.address()).toMatchObject({ address: '127.0.0.1' });
    await new Promise((resolve) => server.close(resolve));
  });

  it.each([
    ['127.0.0.1 ::1 fe80::1%lo0', '127.0.0.1 ::1'],
    ['127.0.0.1 fe80::1%lo0', '127.0.0.1'],
    ['127.0.0.1 127.0.0.1 ::1', '127.0.0.1 ::1'],
    ['192.0.2.1', '192.0.2.1'],
  ])('of a localhost with the addresses %s, selects %s', async (listed, selected) => {
    const addresses = listed.split(' ').map((address) => ({ address, family: isIP(address) }));
    const lookup: LookupFunction = (_name, _options, callback) => callback(null, addresses);
    expect(await findListenAddresses('localhost', lookup)).toEqual(selected.split(' '));
  });

  it('stops waiting for a name when aborted', async () => {
    const clock = createManualClock();
    const start = new AbortController();
    const lookup: LookupFunction = (_name, _options, callback) => callback(failure('ENOTFOUND'), '', 0);
    const listening = listen(createServer(), { ...options(lookup, clock), signal: start.signal });
    await clock.until(() => clock.scheduled.length === 1);
    start.abort();
    clock.advance(1_000);
    await expect(listening).rejects.toBe(start.signal.reason);
  });

  // On Windows, a port that Hyper-V has reserved gives EACCES.
  it.each([
    [80, /above 1023/],
    [11_211, /reserved.*a different peerPort/],
  ])('suggests a remedy that fits port %i if it is denied', async (port, remedy) => {
    const lookup: LookupFunction = (_name, _options, callback) => callback(failure('EACCES'), '', 0);
    const denied = listen(createServer(), { ...options(lookup), port });
    await expect(denied).rejects.toMatchObject({ remedy: expect.stringMatching(remedy) });
  });

  it.each([
    ['EADDRINUSE', /Another program, or another project.s cluster, is using the port/],
    ['EADDRNOTAVAIL', /set listenHost to 0\.0\.0\.0/],
    ['EAFNOSUPPORT', /does not support that address family.* Set listenHost/],
    ['EINVAL', /Check the host and the peerPort/],
  ])('fails with PORT_UNAVAILABLE and a remedy for %s', async (code, remedy) => {
    const lookup: LookupFunction = (_name, _options, callback) => callback(failure(code), '', 0);
    await expect(listen(createServer(), options(lookup))).rejects.toMatchObject({
      code: 'PORT_UNAVAILABLE',
      message: `cannot listen on node-1.example:0 for the peer port: it is ${code}`,
      remedy: expect.stringMatching(remedy),
    });
  });
});
