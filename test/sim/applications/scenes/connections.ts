import { connect, type RaftkvClient } from '../../../../src/client/main.ts';
import { CLUSTER_HOST } from '../link.ts';
import { ALL_NODES, outcomeOf, range, type Scene, type Scripts } from './scene.ts';

/** The sections "Connection options", "Failover" and "Events" of the client's reference. */

const withAnotherId = (response: string) => response.replace(/(^MN |^CLUSTER .*\bid=)\w+/gm, '$1abc123');
const withAnotherName = (response: string) => withAnotherId(response).replace(/\bname=\S+/, 'name=foreign');

/** Collects the names of the client's events, and the codes of its errors. */
export function recordEvents(store: RaftkvClient): string[] {
  const events: string[] = [];
  for (const name of ['connect', 'failover', 'restore'] as const) store.on(name, () => events.push(name));
  store.on('error', ({ code }) => events.push(code));
  return events;
}

/** Returns the id of the node to which the client sends its writes. */
export async function nodeOf({ link }: Scene, store: RaftkvClient): Promise<number> {
  let found = 0;
  link.onRequest = (request, nodeId) => {
    if (request.includes('marker')) found = nodeId;
  };
  await store.delete('marker');
  link.onRequest = null;
  return found;
}

export const connectionScripts: Scripts = {
  async 'a silent node costs about half a second, and a crashed one almost nothing'(s) {
    const { store, random } = s;
    const events = recordEvents(store);
    let listenerCalls = 0;
    const count = () => listenerCalls++;
    store.on('connect', count);
    store.off('connect', count);
    store.once('connect', count);
    const [mirror] = await Promise.all([store.follow('a'), store.list('a'), s.warmUp()]);
    const node = await nodeOf(s, store);
    s.equal('the first events', new Set(events.splice(0)), new Set(['connect']));
    const isSilent = random.chance(0.7);
    if (isSilent) s.link.silent = [node];
    else s.disconnect([node], [node]);
    const calls = [() => store.incr('a'), () => store.get('a')];
    await s.ends('the first call', random.pick(calls), 'done', isSilent ? 800 : 200);
    await s.ends('the next calls', Promise.all([store.set('a', 'new'), store.list('a')]), 'done', 200);
    await s.sleep();
    s.equal('the idle mirror', `${mirror.items.get('a')?.value}`, 'new');
    s.equal('the failover event', events.includes('failover'), true);
    // Losing an idle connection is no error.
    if (isSilent) s.equal('the error event', events.includes('PEER_UNREACHABLE'), true);
    s.equal('the calls of the listener', listenerCalls, 1);
  },

  async 'a subscription leaves a silent node when it is used, or misses its heartbeat'(s) {
    let node = 0;
    s.link.onRequest = (request, nodeId) => {
      if (request.includes('follow')) node = nodeId;
    };
    const mirror = await s.store.followJson('a');
    await s.sleep();
    s.link.silent = [node];
    await s.other.set('a', '1');
    if (s.random.chance(0.2)) await s.sleep(10_500);
    else await s.ends('current', mirror.current(), 'done', 800);
    s.equal('the mirrored value', mirror.items.get('a'), 1);
  },

  async 'the first call gets past a silent node'(s) {
    s.link.silent = [s.random.pick(ALL_NODES)];
    await s.ends('the call', s.random.chance(0.5) ? s.store.incr('a') : s.store.follow('a'), 'done', 1_000);
  },

  async 'a slow network causes no failover, and few probes'(s) {
    const events = recordEvents(await s.warmUp());
    Object.assign(s.link, { roundTripMs: s.random.between(300, 600), dialCount: 0 });
    for (const _ of range(4)) await s.store.incr('a');
    s.equal('the events', events, []);
    s.between('the new connections', s.link.dialCount, 0, ALL_NODES.length);
  },

  async 'a connection that was dropped while idle is reopened to the same node'(s) {
    const node = await nodeOf(s, await s.warmUp());
    await s.sleep(500);
    for (const socket of s.app.process.sockets) socket.forget();
    await s.ends('the call', s.random.chance(0.5) ? s.store.incr('a') : s.store.get('a'), 'done', 1_000);
    s.equal('the node', await nodeOf(s, s.store), node);
  },

  async 'reconnection backs off to one second, and calls share each attempt'(s) {
    const store = s.connect({ timeoutMs: Infinity });
    s.link.refusing = ALL_NODES;
    const calls = Promise.all([store.incr('a'), store.get('b'), store.list('c'), store.follow('d')]);
    await s.sleep(3_500);
    s.between('the attempts per node', s.link.dialCount / ALL_NODES.length, 5, 20);
    s.link.refusing = [];
    await s.ends('the calls', calls, 'done', 1_200);
  },

  async 'calls survive a suspended process'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 500, nodeTimeoutMs: 400 }));
    s.link.roundTripMs = 100;
    const calls = Promise.all([store.incr('a'), store.get('b')]);
    await s.sleep(10);
    s.app.process.pause();
    s.stage.world.after(1_000, () => s.app.process.resume());
    s.equal('the results', await calls, [1n, null]);
  },

  async 'the client fails over to members that it has discovered or resolved'(s) {
    const setups = [
      { nodes: ['node-1'], outcome: 'done' },
      { nodes: [CLUSTER_HOST], outcome: 'done' },
      { nodes: ['node-1'], discovery: false, outcome: 'NOT_DONE' },
      // No member advertises this address, so it may be a proxy's.
      { nodes: ['10.0.0.1'], outcome: 'NOT_DONE' },
    ];
    for (const { outcome, ...options } of setups) {
      const store = s.connect({ ...options, timeoutMs: 400 });
      s.disconnect([await nodeOf(s, store)]);
      await s.ends(`a call with ${JSON.stringify(options)}`, store.get('a'), outcome);
      s.link.refusing = [];
      await store.close();
    }
  },

  async 'the client forgets a removed member, and ignores an outdated list of members'(s) {
    const store = await s.warmUp(s.connect({ nodes: ['node-1'], timeoutMs: 400 }));
    const announce = async (index: number, members: string) => {
      s.link.editResponse = (response) =>
        response.replace(/index=\d+ members=\S+/, `index=${index} members=${members}`);
      s.disconnect();
      await s.sleep(10).then(() => store.get('a'));
    };
    await announce(5, 'node-1:11211,node-2:11211');
    await announce(4, 'node-1:11211,node-3:11211');
    s.disconnect([1]);
    s.equal('the node', await nodeOf(s, store), 2);
    s.disconnect([1, 2]);
    await s.ends('a call that only the removed member could serve', store.get('a'), 'NOT_DONE');
  },

  async 'an idle client reopens one connection'(s) {
    const store = s.connect({ nodes: ['node-1'] });
    await s.sleep();
    s.equal('the connections before the first call', s.link.dialCount, 0);
    await s.warmUp(store);
    s.disconnect(ALL_NODES);
    await s.sleep(s.random.pick([1, 600]));
    s.link.refusing = [1];
    await s.sleep(1_600);
    s.equal('the open connections', s.app.process.sockets.size, 1);
  },

  async 'a server of another cluster gets no calls'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 1_500 }));
    const [events, node] = [recordEvents(store), await nodeOf(s, store)];
    const disguise = s.random.pick([withAnotherName, withAnotherId, () => '-ERR unknown command\r\n']);
    s.link.editResponse = (response, nodeId) => (nodeId === node ? response : disguise(response));
    s.disconnect();
    s.equal('the node', await nodeOf(s, store), node);
    s.equal('the events', [events.includes('CONFIG_INVALID'), events.includes('restore')], [true, false]);
    await s.ends('a call for another name', s.connect({ cluster: 'x', timeoutMs: 200 }).incr('a'), 'NOT_DONE');
    s.link.editResponse = (response, nodeId) => (nodeId === node ? response : withAnotherId(response));
    await s.ends('a call to the nodes of two clusters', s.connect().incr('a'), 'CONFIG_INVALID');
  },

  async 'a new cluster id is a restore, but only under the same name'(s) {
    const store = await s.warmUp(s.connect({ timeoutMs: 1_000 }));
    const [events, isRestore] = [recordEvents(store), s.random.chance(0.6)];
    s.link.editResponse = isRestore ? withAnotherId : withAnotherName;
    s.disconnect();
    await s.sleep();
    await s.ends('a write', store.incr('a'), isRestore ? 'done' : 'NOT_DONE');
    s.equal('the restore events', events.filter((name) => name === 'restore').length, Number(isRestore));
  },

  async 'credentials come from a URL, the options or a function'(s) {
    const { user, password, keyPrefix } = s.options;
    const encoded = Buffer.from(`${password}`).toString('hex').replace(/../g, '%$&');
    const stores = [
      connect(new URL(`raftkv://${user}:${encoded}@node-1:11211`), { keyPrefix }),
      connect('raftkv://wrong:wrong@node-1,node-2', { keyPrefix, user, password }),
      connect(`raftkv://${user}:wrong@node-1`),
    ];
    const outcomes = await Promise.all(stores.map((store) => outcomeOf(store.get('a')).finally(store.close)));
    s.equal('the outcomes', outcomes, ['done', 'done', 'ACCESS_REFUSED']);
    for (const url of ['redis://node-1', 'raftkv://node-1/0', 'raftkv://node-1:65536', 'raftkv://a:%@node-1'])
      await s.ends(url, () => connect(url), 'CONFIG_INVALID');
    for (const options of [{ nodes: [] }, { timeoutMs: 0 }, { keyPrefix: 'a b' }])
      await s.ends(JSON.stringify(options), () => s.connect(options), 'CONFIG_INVALID');
    const failures = [
      s.random.pick([() => Promise.reject(new Error('no secret')), () => new Promise<never>(() => {})]),
    ];
    const store = s.connect({ nodeTimeoutMs: 200, password: async () => failures.pop()?.() ?? `${password}` });
    await s.ends('a call after the function has failed once', store.get('a'), 'done', 500);
  },
};
