import { keyvStore } from '../../../../src/adapters/keyv.ts';
import raftkvDriver from '../../../../src/adapters/unstorage.ts';
import type { Application } from '../application.ts';
import type { Faults } from '../faults.ts';
import type { Stage, Workload } from '../stage.ts';

/** Each application uses Keyv's and unstorage's adapters under prefixes of its own, and compares them with a Map. */

const NAMES = ['a', 'a b', 'dir:1', `dir:${'long'.repeat(70)}`];

interface Cache {
  get(name: string): Promise<unknown>;
  set(name: string, value: string): Promise<unknown>;
  delete(name: string): Promise<unknown>;
  clear(): Promise<unknown>;
  names(): Promise<string[]>;
}

function openKeyv({ client }: Application, prefix: string): Cache {
  const store = keyvStore(client, { prefix });
  return {
    get: async (name) => (await store.getMany?.([name, 'missing']))?.[0],
    set: async (name, value) => store.set(name, value),
    delete: (name) => store.delete(name),
    clear: () => store.clear(),
    async names() {
      const names: string[] = [];
      for await (const [name] of store.iterator?.() ?? []) names.push(String(name));
      return names;
    },
  };
}

function openUnstorage({ client }: Application, prefix: string): Cache {
  const driver = raftkvDriver({ client, prefix });
  return {
    get: async (name) => (await driver.getItem(name)) ?? undefined,
    set: async (name, value) => driver.setItem?.(name, value, {}),
    delete: async (name) => driver.removeItem?.(name, {}),
    clear: async () => driver.clear?.('', {}),
    names: async () => driver.getKeys('', {}),
  };
}

/** A silent connection is replaced after ten seconds, and a denied subscription is retried sooner. */
const WATCH_RECOVERY_MS = 11_000;

/** "`watch` reports every application's changes until `storage.dispose()`", whatever happened earlier. */
async function watchThroughFaults(app: Application, faults: Pick<Faults, 'aimAt'>): Promise<void> {
  const driver = raftkvDriver({ client: app.client, prefix: `watched:${app.name}:` });
  const reported = new Set<string>();
  const watch = async () => driver.watch?.((event, name) => reported.add(`${event} ${name}`));
  await app.call('setItem', async () => driver.setItem?.('old', '1', {}));
  if ((await app.call('watch', watch)).status !== 'done') return;
  const hadItem = await app.call('hasItem', async () => driver.hasItem('old', {}));
  faults.aimAt(app, 'revokeGrants', 0, app.random.between(0, 500));
  await app.sleep(1_000);
  const startMs = app.nowMs;
  await app.call('removeItem', async () => driver.removeItem?.('old', {}));
  await app.call('setItem', async () => driver.setItem?.('new', '1', {}));
  await app.sleep(WATCH_RECOVERY_MS);
  const expected = ['update new', ...(hadItem.status === 'done' && hadItem.result ? ['remove old'] : [])];
  if (app.isCalmSince(startMs))
    for (const change of expected) app.check('noticing', reported.has(change), () => `watch has missed "${change}"`);
  await driver.dispose?.();
}

export function caches(stage: Stage): Workload {
  const hasWatches = stage.random.chance(0.2);
  let cacheCount = 0;

  /** Ends at the first write that may or may not have taken effect. */
  async function use(app: Application, cache: Cache): Promise<void> {
    const { random } = app;
    const model = new Map<string, string>();
    const write = async (name: string, call: () => Promise<unknown>, apply: () => unknown) => {
      const outcome = await app.call(name, call);
      if (outcome.status === 'done') apply();
      // "If it fails after deleting some items, it rejects with … ACCESS_REFUSED if a permission is missing."
      const mayBePartial = name === 'clear' && outcome.status === 'failed' && Object(outcome.error).code !== 'NOT_DONE';
      return outcome.status !== 'unknown' && !mayBePartial;
    };
    const read = async (name: string, call: () => Promise<unknown>, expected: unknown) => {
      const outcome = await app.call(name, call);
      if (outcome.status === 'done')
        app.check('once', outcome.result === expected, () => `${name} returned ${outcome.result}, not ${expected}`);
      return true;
    };
    const steps = [
      (name: string, value: string) =>
        write(
          'set',
          () => cache.set(name, value),
          () => model.set(name, value),
        ),
      (name: string) =>
        write(
          'delete',
          () => cache.delete(name),
          () => model.delete(name),
        ),
      (name: string) => read('get', () => cache.get(name), model.get(name)),
      () => read('names', async () => (await cache.names()).sort().join(), [...model.keys()].sort().join()),
      () => write('clear', cache.clear, () => model.clear()),
    ];
    for (let isKnown = true; isKnown && app.isWorking; await app.sleep(random.between(0, 200)))
      isKnown = (await steps[random.pick([0, 0, 0, 0, 1, 2, 2, 3, 4])]?.(random.pick(NAMES), `${app.nowMs}`)) ?? false;
  }

  return {
    start(app, faults) {
      app.loop(100, () => use(app, app.random.pick([openKeyv, openUnstorage])(app, `cache${cacheCount++}:`)));
      if (hasWatches) app.spawn(() => watchThroughFaults(app, faults));
    },
  };
}
