import { execFile, spawnSync } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type Cluster, showLogOfFailure, startCluster } from '../support/cluster.ts';

/**
 * Tests the locks and sessions of frameworks in other languages, with their own clients. Two processes on two nodes
 * each read, increment and write a counter under the framework's lock. If both ever held it, an increment would be
 * lost.
 */
const COUNTS = 10;

const SYMFONY = `
  require 'Symfony/Component/Cache/autoload.php';
  require 'Symfony/Component/Lock/autoload.php';
  $client = Symfony\\Component\\Cache\\Adapter\\MemcachedAdapter::createConnection("memcached://$argv[1]");
  $locks = new Symfony\\Component\\Lock\\LockFactory(new Symfony\\Component\\Lock\\Store\\MemcachedStore($client));
  $cache = new Symfony\\Component\\Cache\\Adapter\\MemcachedAdapter($client, 'symfony');
  for ($i = 0; $i < ${COUNTS}; $i++) {
    $lock = $locks->createLock('symfony', 60);
    $lock->acquire(true);
    $count = $cache->getItem('count');
    $cache->save($count->set(($count->get() ?? 0) + 1));
    $lock->release();
  }
  echo $count->get();
`;
const DJANGO = `
import sys, time
from django.conf import settings
cache = {'BACKEND': 'django.core.cache.backends.memcached.PyMemcacheCache', 'LOCATION': sys.argv[1]}
settings.configure(CACHES={'default': cache}, SESSION_ENGINE='django.contrib.sessions.backends.cache')
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
for _ in range(${COUNTS}):
    while not cache.add('lock', 1, 60): time.sleep(0.01)
    session = SessionStore(cache.get('session'))
    session['count'] = session.get('count', 0) + 1
    session.save()
    cache.set('session', session.session_key)
    cache.delete('lock')
print(session['count'], end='')
`;
const TOOZ = `
import os, sys
from pymemcache.client.base import Client
from tooz import coordination
host, port = sys.argv[1].split(':')
client = Client((host, int(port)))
coordinator = coordination.get_coordinator('memcached://' + sys.argv[1], str(os.getpid()).encode())
coordinator.start()
for _ in range(${COUNTS}):
    with coordinator.get_lock(b'tooz'):
        count = int(client.get('tooz-count') or 0) + 1
        client.set('tooz-count', str(count))
coordinator.stop()
print(count, end='')
`;

/** Debian's packages belong to Debian's Python, which need not be the first on the path. */
const PYTHON = ['/usr/bin/python3', '-c'];
const PHP = ['php', '-r'];
const FRAMEWORKS = [
  {
    name: 'Symfony',
    run: PHP,
    program: SYMFONY,
    needs: "require 'Symfony/Component/Lock/autoload.php'; new Memcached;",
  },
  { name: 'Django', run: PYTHON, program: DJANGO, needs: 'import django, pymemcache' },
  { name: 'tooz', run: PYTHON, program: TOOZ, needs: 'import tooz, pymemcache' },
].map((framework) => {
  const {
    name,
    run: [command = '', ...args],
    needs,
  } = framework;
  const isInstalled = spawnSync(command, [...args, needs]).status === 0;
  if (!isInstalled) console.warn(`skipped: no ${name} on this machine (.ci/run names Debian's packages)`);
  return { ...framework, command, args, isInstalled };
});

let cluster: Cluster;
showLogOfFailure(() => cluster);
beforeAll(async () => {
  if (FRAMEWORKS.some(({ isInstalled }) => isInstalled)) cluster = await startCluster({ inProcess: true });
});
afterAll(() => cluster?.stop());

for (const { name, command, args, program, isInstalled } of FRAMEWORKS) {
  it.skipIf(!isInstalled)(`${name} locks what processes at two nodes count`, async () => {
    const count = async (id: number) => {
      const { host, clientPort } = cluster.node(id);
      const { stdout } = await promisify(execFile)(command, [...args, program, `${host}:${clientPort}`]);
      return Number(stdout);
    };
    expect(Math.max(...(await Promise.all([count(1), count(2)])))).toBe(2 * COUNTS);
  });
}
