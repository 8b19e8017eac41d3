/** The source of an application that uses every export of the package, for tests of module loaders. */

const MODULES = {
  raftkv: 'raftkv',
  keyv: 'raftkv/keyv',
  unstorage: 'raftkv/unstorage',
  session: 'raftkv/session',
  rateLimit: 'raftkv/rate-limit',
};

const BODY = `
const fs = process.getBuiltinModule('node:fs');
const net = process.getBuiltinModule('node:net');

async function freePorts(count) {
  const servers = Array.from({ length: count }, () => net.createServer().listen(0, '127.0.0.1'));
  await Promise.all(servers.map((server) => new Promise((resolve) => server.once('listening', resolve))));
  const ports = servers.map((server) => server.address().port);
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}

async function useClient(client) {
  await client.set('bytes', new Uint8Array([104, 105]));
  const options = { ttlSeconds: 60, signal: new AbortController().signal };
  const lock = await raftkv.lock(client, 'lock', options);
  const second = await raftkv.tryLock(client, 'lock', options);
  await lock.release();
  await (await raftkv.hold(client, 'held', 'x', { ttlSeconds: 60 })).release();
  let hasLed = false;
  await raftkv.lead(client, 'leader', { ...options, value: 'me' }, async () => {
    hasLed = (await raftkv.currentLeader(client, 'leader')) === 'me';
  });
  return [await client.get('bytes'), second, hasLed, String(await raftkv.counter(client, 'count').add(-2))];
}

async function useAdapters(client) {
  const cache = keyv.keyvStore(client);
  await cache.set('a', 'cached');
  const driver = unstorage.default({ base: 'unstorage', client });
  await driver.setItemRaw('a', new Uint8Array([104, 105]).buffer);
  await driver.setItemRaw('b', await new Response('from Node.js').arrayBuffer());
  const sessions = session.sessionStore(client);
  await sessions.set('a', { cookie: {}, user: 'ada' });
  const { user } = await new Promise((resolve, reject) =>
    sessions.get('a', (error, data) => (error ? reject(error) : resolve(data))));
  const { totalHits } = await rateLimit.rateLimitStore(client, { prefix: 'limit:' }).increment(42);
  return [await cache.get('a'), await driver.getItem('a'), await driver.getItem('b'), user, totalHits];
}

function throwsRaftkvError(call) {
  try {
    return call();
  } catch (error) {
    return error instanceof raftkv.RaftkvError && error instanceof Error;
  }
}

async function useCluster() {
  const cluster = await raftkv.startCluster({ nodes: 1 });
  try {
    await cluster.connect().set('a', 'stored');
    await cluster.restart(1);
    return await cluster.connect().get('a');
  } finally {
    await cluster.close();
  }
}

async function useEveryExport() {
  const [clientPort, peerPort, adminPort] = await freePorts(3);
  const nodes = [{ id: 1, host: '127.0.0.1', clientPort, peerPort, adminPort }];
  const config = { cluster: 'test', dataDir: fs.mkdtempSync('data-'), walSegmentBytes: 2 ** 25, nodes };
  const node = await raftkv.startNode({ id: 1, config });
  const client = raftkv.connect({ nodes: ['127.0.0.1:' + clientPort] });
  try {
    await node.serving;
    return {
      client: await useClient(client),
      adapters: await useAdapters(client),
      errors: [keyv.keyvStore, session.sessionStore, rateLimit.rateLimitStore, unstorage.default].map((open) =>
        throwsRaftkvError(() => open({})),
      ),
      metrics: (await fetch('http://127.0.0.1:' + adminPort + '/metrics')).status,
      cluster: await useCluster().catch((error) => error.code + ' ' + error.remedy),
    };
  } finally {
    await client.close();
    await node.close();
  }
}
`;

/** What `useEveryExport()` resolves with. */
export const EXPECTED = {
  client: ['hi', null, true, '-2'],
  adapters: ['cached', 'hi', 'from Node.js', 'ada', 1],
  errors: [true, true, true, true],
  metrics: 200,
  cluster: 'stored',
};

/** Returns code that defines `useEveryExport`. With `mixed`, it imports the client and requires the adapters. */
export function programUsing(loader: 'import' | 'require' | 'mixed'): string {
  const lines = Object.entries(MODULES).map(([name, path]) =>
    loader === 'import' || (loader === 'mixed' && path === 'raftkv')
      ? `import * as ${name} from '${path}';`
      : `const ${name} = require('${path}');`,
  );
  return lines.join('\n') + BODY;
}
