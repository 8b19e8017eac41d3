import { lock } from '../../../../src/coordination/main.ts';
import { nodeOf, recordEvents } from './connections.ts';
import { range, type Scripts } from './scene.ts';

/** The client leaves a slow node, and only a slow one. */

const MOVE_MS_MAX = 12_000;

export const slowNodeScripts: Scripts = {
  async 'leaving a slow node keeps order, exactly-once writes, locks and subscriptions'(s) {
    const { store, random } = s;
    const [mirror, held] = await Promise.all([store.followJson('n'), lock(store, 'lock', { ttlSeconds: 3 })]);
    const slowNode = await nodeOf(s, store);
    const events = recordEvents(store);
    const roundTripMs = random.pick([60, 100, 200]);
    s.link.extraRoundTripMs = (nodeId) => (nodeId === slowNode ? roundTripMs : 0);
    const writes = [() => store.incr('n'), () => store.update('n', (text) => `${Number(text) + 1}`)];
    const reads: Promise<number>[] = [];
    const endMs = s.app.nowMs + MOVE_MS_MAX;
    while (!events.includes('failover') && s.app.nowMs < endMs) {
      reads.push(Promise.all([random.pick(writes)(), store.get('n')]).then(([, text]) => Number(text)));
      await s.sleep(random.between(0, roundTripMs));
    }
    const stray = (await Promise.all(reads)).filter((count, i) => count !== i + 1);
    s.equal('the reads that did not see exactly the writes before them', stray, []);
    await s.ends('the next calls', Promise.all([store.incr('a'), store.get('b'), mirror.current()]), 'done', 55);
    s.equal('the mirror and the signal', [mirror.items.get('n'), held.signal.aborted], [reads.length, false]);
    s.equal(
      'the other events',
      events.filter((name) => name !== 'connect'),
      ['failover'],
    );
    await held.release();
  },

  async 'a client stays if its node is only a little slower than the others'(s) {
    const node = await nodeOf(s, await s.warmUp());
    const events = recordEvents(s.store);
    s.link.extraRoundTripMs = (nodeId) => (nodeId === node ? 150 : 75);
    for (const _ of range(40)) await s.store.get('a');
    s.equal('the events', events, []);
  },
};
