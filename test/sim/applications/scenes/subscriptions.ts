import type { Change } from '../../../../src/client/main.ts';
import { OwnError } from '../application.ts';
import { ALL_NODES, collect, outcomeOf, range, type Scripts } from './scene.ts';

/** What the client's reference promises for `follow` and `watch`. */

const KEYS = ['p:a', 'p:ab', 'p:é', 'q'];

export const subscriptionScripts: Scripts = {
  async 'mirrors and their loops follow writes and deletions across reconnects'(s) {
    const { store, other, random } = s;
    const model = new Map<string, number>();
    const write = async (n: number) => {
      const key = random.pick(KEYS);
      if (random.chance(0.5) && model.delete(key)) return other.delete(key);
      model.set(key, n);
      return other.setJson(key, n);
    };
    await Promise.all(range(3).map(write));
    const [all, one] = await Promise.all([store.followJson('p:'), store.followJson('p:a', { exact: true })]);
    s.equal('the connections', [...s.app.process.sockets].filter(({ link }) => link === s.link).length, 1);
    const copy = new Map<string, unknown>();
    s.app.spawn(async () => {
      for await (const changes of all) {
        for (const [key, value] of changes) value === null ? copy.delete(key) : copy.set(key, value);
        await s.sleep(random.pick([0, 20]));
      }
    });
    for (const round of range(5)) {
      // A node that does not know the mirror's position sends all items again.
      s.link.editRequest = random.chance(0.5) ? (request) => request.replace(/^(follow .* P)\w{4}/gm, '$1ffff') : null;
      if (random.chance(0.5)) s.disconnect(ALL_NODES);
      await Promise.all(range(3).map((i) => write(10 * round + i)));
      s.link.refusing = [];
      await Promise.all([all.current(), one.current()]);
      const expected = new Map([...model].filter(([key]) => key !== 'q'));
      s.equal('the items', new Map(all.items), expected);
      s.equal('the view', [all.items.size, all.items.has('p:a')], [expected.size, expected.has('p:a')]);
      s.equal('the exact keys', [...one.items.keys()], model.has('p:a') ? ['p:a'] : []);
      await s.sleep(50);
      s.equal('the sum of the changes', copy, expected);
    }
  },

  async 'current waits for the writes before it, even if another call is in flight'(s) {
    const [mirror] = await Promise.all([s.store.followJson(''), s.warmUp(s.other)]);
    s.link.roundTripMs = 200;
    const calls: Promise<void>[] = [];
    for (const n of range(5)) {
      await s.other.transact(async ({ setJson }) => [setJson('a', n), setJson('b', n)]);
      calls.push(mirror.current().then(() => s.between('the mirrored value', mirror.items.get('a'), n, Infinity)));
      await s.sleep(s.random.between(0, 150));
      s.equal('the second item of the transaction', mirror.items.get('b'), mirror.items.get('a'));
    }
    await Promise.all(calls);
  },

  async 'the status shows an outage or a refused login, and recovers'(s) {
    const { cluster } = s.stage;
    const password = cluster.passwords[s.app.name] ?? '';
    const store = s.connect({ timeoutMs: 300 });
    const mirror = await store.followJson('');
    const isDenied = s.random.chance(0.5);
    if (isDenied) cluster.passwords[s.app.name] = 'changed';
    cluster.reload();
    s.disconnect(isDenied ? [1] : ALL_NODES);
    await Promise.all([s.other.set('a', '1'), s.sleep(200)]);
    const expected = isDenied ? ['denied', 'ACCESS_REFUSED'] : ['reconnecting', 'PEER_UNREACHABLE'];
    s.equal('the status', [mirror.status, mirror.lastError?.code], expected);
    await s.ends('current', mirror.current(), isDenied ? 'ACCESS_REFUSED' : 'NOT_DONE', 310);
    if (!isDenied) await s.ends('follow', store.follow('b'), 'NOT_DONE', 310);
    cluster.passwords[s.app.name] = password;
    cluster.reload();
    s.link.refusing = [];
    await s.sleep(1_200);
    s.equal('the recovered mirror', [mirror.status, mirror.lastError, mirror.items.get('a')], ['connected', null, 1]);
  },

  async 'an abort ends only that subscription, and a lost permission suspends only that one'(s) {
    const { store } = s;
    const controller = new AbortController();
    const { signal } = controller;
    const errors: string[] = [];
    store.on('error', ({ code }) => errors.push(code));
    const mirrors = await Promise.all([store.follow('a', { signal }), store.follow('b'), store.follow('c')]);
    const loop = collect(mirrors[0]);
    controller.abort(new OwnError('aborted'));
    await s.grant(['a', 'c']);
    await s.ends('the loop', loop, 'done', 100);
    await s.ends('follow with an aborted signal', store.follow('a', { signal }), signal.reason);
    s.link.receivedBytes = 0;
    await Promise.all([s.other.set('a', 'x'.repeat(2_000)), s.other.set('b', '1'), s.other.set('c', '1')]);
    await mirrors[2].current();
    s.between('the bytes received', s.link.receivedBytes, 1, 1_999);
    const states = mirrors.map(({ status, items }) => `${status} ${items.size}`);
    s.equal('the mirrors', states, ['ended 0', 'denied 0', 'connected 1']);
    await s.ends('current while denied', mirrors[1].current(), 'ACCESS_REFUSED');
    // By then, heartbeats have carried positions after the write that the denied mirror has missed.
    await s.sleep(s.random.between(0, 12_000));
    s.equal('the error events', errors, ['ACCESS_REFUSED']);
    if (s.random.chance(0.5)) s.disconnect();
    await s.grant(['']);
    await s.sleep(6_000);
    s.equal('the resumed mirror', [mirrors[1].status, ...mirrors[1].items.keys()], ['connected', 'b']);
    s.equal('the reported denials', errors.filter((code) => code === 'ACCESS_REFUSED').length, 1);
  },

  async "watch reports every client's writes until it ends"(s) {
    const { store, other, random } = s;
    s.stage.cluster.grants[s.app.name] = { write: [''], admin: 'full' };
    s.stage.cluster.reload();
    await s.sleep(s.stage.cluster.roundTripMs);
    s.link.refusing = [random.pick(ALL_NODES)];
    const [controller, error] = [new AbortController(), new OwnError('the listener failed')];
    const seen: string[] = [];
    const onChange = ({ key, command, status, valueBytes }: Change) => {
      if (key === 'fatal') throw error;
      seen.push(`${command} ${key} ${status} ${valueBytes}`);
    };
    const watching = outcomeOf(store.watch(onChange, controller.signal));
    await s.sleep();
    await Promise.all([other.set('a:b', 'xyz'), other.delete('a:b')]);
    await s.sleep();
    s.equal('the changes', seen, ['set a%3Ab stored 3', 'delete a%3Ab deleted 3']);
    const [end, outcome] = random.pick<[() => unknown, unknown]>([
      [() => controller.abort(), 'done'],
      [() => store.close(), 'done'],
      [() => s.disconnect(), 'WATCH_ENDED'],
      [() => other.set('fatal', ''), error],
    ]);
    await end();
    s.equal('the outcome', await watching, outcome);
  },
};
