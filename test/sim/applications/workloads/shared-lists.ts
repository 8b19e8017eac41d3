import type { Subscription, TransactionContext } from '../../../../src/client/main.ts';
import { type Application, OwnError } from '../application.ts';
import type { Faults } from '../faults.ts';
import type { Stage, Workload } from '../stage.ts';
import { checkListHistory, type ListOperation } from './list-history.ts';

/**
 * All applications append to a few shared lists, with updates and transactions, and read them in every way. The lists
 * record the order of the writes, so `list-history.ts` can check that each took effect once and in isolation.
 */

const PREFIX = 'list:';
/** Every transaction that appends also adds 1 to this counter. */
const TOTAL_KEY = 'list-total';

const parseList = (text: string | null | undefined): number[] => JSON.parse(text ?? '[]');

export function sharedLists(stage: Stage): Workload {
  const { world } = stage;
  const keys = Array.from({ length: stage.random.pick([1, 2, 4]) }, (_, i) => `${PREFIX}${i}`);
  const hasSums = stage.random.chance(0.5);
  const history: ListOperation[] = [];
  const transactions = new Set<ListOperation>();
  const habits = stage.someOf(['prompt', 'slow', 'throws', 'readsOutside', 'writesOutside', 'hangs'] as const, 0.4);

  /** `run` fills in what the operation read. An operation that is never settled stays `unknown`. */
  async function perform(
    app: Application,
    name: string,
    writes: string[],
    run: (op: ListOperation) => Promise<unknown>,
  ) {
    const call = world.nextTimestamp();
    const operation: ListOperation = { id: history.length, name, writes, reads: new Map(), status: 'unknown', call };
    history.push(operation);
    operation.status = (await app.call(`${name} #${operation.id} ${writes}`, () => run(operation))).status;
    // The error of a write that the function makes outside its transaction passes through.
    const isInDoubt = operation.status === 'unknown' && !habits.includes('writesOutside');
    app.check(
      'true errors',
      !isInDoubt || writes.length > 0,
      () => `${name} writes nothing, but its outcome is unknown`,
    );
    if (operation.status === 'done') operation.return = world.nextTimestamp();
  }

  /** What a transaction's function does besides reading and writing. */
  async function digress(app: Application, signal: AbortSignal | undefined): Promise<void> {
    const { store, random } = app;
    const habit = random.chance(0.5) ? random.pick(habits) : 'prompt';
    if (habit === 'slow') await app.sleep(random.between(0, 20));
    if (habit === 'throws') throw new OwnError('changed its mind');
    if (habit === 'readsOutside') await store.get(random.pick(keys));
    if (habit === 'writesOutside') await store.update(`${app.name}-notes`, (text) => `${Number(text) + 1}`);
    if (habit === 'hangs' && signal !== undefined) await new Promise(() => {});
  }

  function transact(app: Application, faults: Pick<Faults, 'aimAt'>): Promise<void> {
    const { store, random } = app;
    const isSnapshot = random.chance(0.2);
    const used = isSnapshot ? keys : stage.someOf(keys);
    const writes = used.filter(() => !isSnapshot && random.chance(0.7));
    const signal = app.maybeSignal(0.2, 30);
    return perform(app, 'transact', writes, (operation) => {
      if (writes.length > 0) transactions.add(operation);
      const work = async (transaction: TransactionContext) => {
        const reads = new Map<string, number[]>();
        for (const key of used) reads.set(key, parseList(await transaction.get(key)));
        await digress(app, signal);
        for (const key of writes) transaction.setJson(key, [...(reads.get(key) ?? []), operation.id]);
        if (isSnapshot && random.chance(0.03)) faults.aimAt(app, 'closeClient', stage.cluster.roundTripMs / 30, 0);
        if (hasSums && writes.length > 0) transaction.sum(TOTAL_KEY, 1);
        return reads;
      };
      return store.transact(work, { signal }).then((reads) => (operation.reads = reads));
    });
  }

  function update(app: Application): Promise<void> {
    const key = app.random.pick(keys);
    return perform(app, 'update', [key], async (operation) => {
      const list = await app.store.updateJson<number[]>(key, (old) => [...(old ?? []), operation.id]);
      operation.reads.set(key, list.slice(0, -1));
    });
  }

  function readAll(app: Application): Promise<void> {
    const isListing = app.random.chance(0.5);
    return perform(app, isListing ? 'listJson' : 'getMany', [], async ({ reads }) => {
      const found = await (isListing ? app.store.listJson<number[]>(PREFIX) : app.store.getMany(keys));
      for (const key of keys) {
        const value = found.get(key);
        reads.set(key, Array.isArray(value) ? value : parseList(value));
      }
    });
  }

  /** After `current()`, a mirror is a read like any other. */
  function follow(app: Application): void {
    let mirror: Subscription<number[]> | undefined;
    let controller = new AbortController();
    app.loop(500, async () => {
      if (mirror === undefined || app.random.chance(0.1)) {
        controller.abort();
        controller = new AbortController();
        const { signal } = controller;
        const outcome = await app.call('followJson', () => app.store.followJson<number[]>(PREFIX, { signal }));
        mirror = outcome.status === 'done' ? outcome.result : undefined;
        if (mirror !== undefined) iterate(app, mirror);
      }
      const current = mirror;
      // A mirror stays denied until its next retry, and must then have the writes that it has missed.
      if (current === undefined || current.status === 'denied') return;
      await perform(app, 'current', [], async ({ reads }) => {
        await current.current();
        for (const key of keys) reads.set(key, current.items.get(key) ?? []);
      });
    });
  }

  /** The changes that a loop receives add up to the mirror. `close` checks that the loop ends. */
  function iterate(app: Application, mirror: Subscription<number[]>): void {
    const copy = new Map<string, number[] | null>();
    void app.call('a loop over changes', async () => {
      for await (const changes of mirror) {
        for (const [key, list] of changes) copy.set(key, list);
        const isSame = keys.every((key) => copy.get(key)?.length === mirror.items.get(key)?.length);
        app.check('mirrors', isSame, () => 'the changes do not add up to the items');
        if (app.random.chance(0.3)) await app.sleep(app.random.between(0, 300));
      }
    });
  }

  const actions = stage.someOf([transact, transact, update, readAll]);
  const hasMirrors = stage.random.chance(0.5);
  return {
    start(app, faults) {
      const burst = () =>
        Array.from({ length: app.random.pick([1, 1, 2, 5]) }, () => app.random.pick(actions)(app, faults));
      app.loop(500, () => Promise.all(burst()));
      // Calls at the same moment make the applications conflict.
      app.spawn(async () => {
        for (; app.isWorking; await app.sleep(1000 - (app.nowMs % 1000))) await Promise.all(burst());
      });
      if (hasMirrors) follow(app);
      // Only `close` can end this call.
      if (habits.includes('hangs'))
        void app.call('a transaction that hangs', () => app.store.transact(() => new Promise(() => {})));
    },
    async finish({ store }) {
      const found = await store.getMany([...keys, TOTAL_KEY]);
      const lists = new Map(keys.map((key) => [key, parseList(found.get(key))]));
      checkListHistory(stage, history, lists);
      const applied = [...transactions].filter(({ id }) => [...lists.values()].some((list) => list.includes(id)));
      const total = Number(found.get(TOTAL_KEY) ?? 0);
      if (hasSums) stage.check('once', total === applied.length, () => `${applied.length} sums added up to ${total}`);
    },
  };
}
