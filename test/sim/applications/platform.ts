import crypto from 'node:crypto';
import dns from 'node:dns';
import { syncBuiltinESMExports } from 'node:module';
import net from 'node:net';
import tls from 'node:tls';
import { systemClock } from '../../../src/base/clock.ts';
import { describe } from '../incarnation.ts';
import type { World } from '../world.ts';
import { runningProcess } from './process.ts';

/**
 * Replaces the clocks, random numbers and sockets of Node.js with those of the simulated process that is running. The
 * applications can then call `connect` and `lock` as real ones do, and the library needs no hook for tests.
 */
export function withSimulatedPlatform<Result>(world: World, run: () => Result): Result {
  const randomBytes = (length: number) => Buffer.from(Array.from({ length }, () => runningProcess().random.below(256)));
  const lookup: net.LookupFunction = (host, _, callback) => callback(null, runningProcess().resolve(host));
  // After a hangup, a client without TLS checks whether the node requires it. That handshake never completes.
  const connectTls = (options: net.TcpNetConnectOpts) =>
    runningProcess().link.acceptsTls ? runningProcess().dial(options) : new net.Socket().destroy();
  const realRandomBytes = crypto.randomBytes;
  const replacements: readonly (readonly [object, object])[] = [
    [
      systemClock,
      {
        wallMs: () => runningProcess().clock.wallMs(),
        monotonicMs: () => runningProcess().clock.monotonicMs(),
        after: (ms: number, callback: () => void, options?: { unref: boolean }) =>
          runningProcess().startLibraryTimer(ms, callback, options?.unref === true),
        endOfIteration: (callback: () => void) => runningProcess().clock.endOfIteration(callback),
      },
    ],
    [Date, { now: () => runningProcess().clock.wallMs() }],
    [net, { connect: (options: net.TcpNetConnectOpts) => runningProcess().dial(options) }],
    [tls, { connect: connectTls }],
    [dns, { lookup }],
    [
      crypto,
      {
        // Nodes use this for the key of their password digests, which has no effect on a run.
        randomBytes: (length: number) => (runningProcess.isAny() ? randomBytes(length) : realRandomBytes(length)),
        randomInt: (limit: number) => runningProcess().random.below(limit),
        randomUUID: () =>
          randomBytes(16)
            .toString('hex')
            .replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'),
      },
    ],
  ];
  const originals = replacements.map(([target, members]) => {
    return [target, Object.fromEntries(Object.keys(members).map((name) => [name, Reflect.get(target, name)]))] as const;
  });
  const install = (all: typeof replacements) => {
    for (const [target, members] of all) Object.assign(target, members);
    syncBuiltinESMExports();
  };
  const onRejection = (error: unknown) => world.fail('no unhandled rejection', describe(error));
  install(replacements);
  process.on('unhandledRejection', onRejection);
  try {
    return run();
  } finally {
    process.off('unhandledRejection', onRejection);
    install(originals);
  }
}
