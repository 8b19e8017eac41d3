import { systemClock, systemRandom } from '../../../../src/base/clock.ts';
import { createSender } from '../../../../src/client/nodes/failover.ts';
import { resolveOptions } from '../../../../src/client/options.ts';
import { counter } from '../../../../src/coordination/main.ts';
import type { Application } from '../application.ts';
import { hostOf } from '../process.ts';
import type { Stage, Workload } from '../stage.ts';

/**
 * "An application at its quota can still delete items, renew locks, change counters, and store values that are no
 * larger." The prefix is at or over its quota from the start, and only writes that really grow may be rejected.
 */

const PREFIX = 'quota:';
const LIST = `${PREFIX}list`;
const FIXED = `${PREFIX}fixed`;
const LARGE_VALUE = 'x'.repeat(6_000);
const NAMES = [`${PREFIX}name0`, `${PREFIX}name1`] as const;
const COUNTERS = [`${PREFIX}n0`, `${PREFIX}n1`, `${PREFIX}n2`];
/** "An item counts as its key, its value and 200 bytes." */
const ITEM_OVERHEAD_BYTES = 200;

type Action = (app: Application) => Promise<unknown>;

export function quotas(stage: Stage): Workload {
  const { cluster, keyPrefix } = stage;
  const shorten = (text: string | null) => text?.slice(1 + stage.random.below(3)) ?? null;
  const expectFalse = async (app: Application, name: string, call: () => Promise<boolean>) => {
    const outcome = await app.call(name, call);
    app.check('true errors', outcome.status !== 'done' || !outcome.result, () => `${name} succeeded`);
  };
  const actions: Readonly<Record<string, Action>> = {
    update: (app) => app.call('update that shortens', () => app.store.update(LIST, shorten)),
    transact: (app) =>
      app.call('transact that shortens', () =>
        app.store.transact(async (transaction) => {
          const [text] = await Promise.all([transaction.get(LIST), transaction.get(FIXED)]);
          await app.sleep(app.random.between(0, cluster.roundTripMs));
          transaction.set(LIST, shorten(text) ?? '');
        }),
      ),
    incr: (app) => app.call('incr', () => app.store.incr(app.random.pick(COUNTERS), 9)),
    counter: (app) => app.call('counter', () => counter(app.client, app.random.pick(COUNTERS)).add(9)),
    sum: (app) => app.call('sum', () => app.store.transact(async (tx) => tx.sum(app.random.pick(COUNTERS), 9))),
    transactIncr: (app) =>
      app.call('incr in a transaction', () => app.store.transact((tx) => tx.incr(app.random.pick(COUNTERS), 9))),
    rename: (app) =>
      app.call('rename', () =>
        app.store.transact(async (transaction) => {
          const texts = await Promise.all(NAMES.map((key) => transaction.get(key)));
          const [from, to] = texts[0] === null ? [NAMES[1], NAMES[0]] : NAMES;
          transaction.set(to, 'name');
          transaction.delete(from);
        }),
      ),
    staleCas: (app) => expectFalse(app, 'cas with a stale unique', () => app.store.cas(FIXED, LARGE_VALUE, '1')),
    addExisting: (app) => expectFalse(app, 'add of an existing key', () => app.store.add(FIXED, LARGE_VALUE)),
    async grow(app) {
      const grow = app.random.pick([
        () => app.store.set(`${PREFIX}new`, LARGE_VALUE),
        () => app.store.update(FIXED, () => LARGE_VALUE),
        () =>
          app.store.transact(async (transaction) => {
            await transaction.get(FIXED);
            transaction.set(`${PREFIX}new`, LARGE_VALUE);
          }),
        // The delete makes the condition of the `add` true.
        () => Promise.all([app.store.delete(`${PREFIX}spare`), app.store.add(`${PREFIX}spare`, LARGE_VALUE)]),
      ]);
      await app.call<unknown>('a write that grows', grow, { mayFailWith: ['QUOTA_EXCEEDED'] });
    },
  };

  /** An undo is not part of the library. It deletes with a `cas` that has expired, which carries its own condition. */
  async function undoRename(operator: Application): Promise<void> {
    const options = {
      nodes: cluster.nodes.map(hostOf),
      user: operator.name,
      password: cluster.passwords[operator.name],
    };
    const settings = { ...resolveOptions({ ...options, discovery: false }), clock: systemClock, random: systemRandom };
    const sender = createSender({ ...settings, hasSession: false });
    const unique = (await operator.store.getItem(`${PREFIX}renamed`))?.unique;
    const [from, to] = [`${keyPrefix}${PREFIX}renamed`, `${keyPrefix}${PREFIX}initial`];
    const commands = `begin\r\nadd ${to} 0 0 4\r\nname\r\ncas ${from} 0 -1 0 ${unique}\r\n\r\ncommit\r\n`;
    await operator.call('the undo of a rename', () =>
      sender.send([], Buffer.from(commands), 'once', {
        lastLine: /^(NOT_)?COMMITTED/,
        numberAt: commands.lastIndexOf('commit'),
      }),
    );
    await sender.close();
  }

  const chosen = stage.someOf(Object.values(actions), 0.25);
  return {
    async setUp(operator) {
      const items = [
        ...[[LIST, 'x'.repeat(500)] as const, [NAMES[0], 'name'] as const, [`${PREFIX}renamed`, 'name'] as const],
        ...[FIXED, `${PREFIX}spare`, ...COUNTERS].map((key) => [key, '1'] as const),
      ];
      for (const [key, value] of items) await operator.store.set(key, value);
      const usedBytes = items.reduce(
        (sum, item) => sum + keyPrefix.length + item.join('').length + ITEM_OVERHEAD_BYTES,
        0,
      );
      cluster.quotas[keyPrefix + PREFIX] = stage.random.pick([usedBytes, 1]);
      cluster.reload();
      await operator.sleep(1);
      if (stage.random.chance(0.3)) await undoRename(operator);
    },
    start(app) {
      // Calls at the same moment make the applications conflict.
      app.spawn(async () => {
        for (; app.isWorking; await app.sleep(400 - (app.nowMs % 400)))
          await Promise.all([1, 2].map(() => app.random.pick(chosen)(app)));
      });
    },
    async finish({ store }) {
      const large = [...(await store.list(PREFIX))].filter(([, { value }]) => value.length === LARGE_VALUE.length);
      stage.check('quota', large.length === 0, () => `${large[0]?.[0]} was stored although it does not fit`);
    },
  };
}
