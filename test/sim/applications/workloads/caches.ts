import { keyvStore } from '../../../../src/adapters/keyv.ts';
import raftkvDriver from '../../../../src/adapters/unstorage.ts';
import type { Application } from '../application.ts';
import type { Workload } from '../stage.ts';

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

export function caches(): Workload {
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
    start: (app) =>
      app.loop(100, () => use(app, app.random.pick([openKeyv, openUnstorage])(app, `cache${cacheCount++}:`))),
  };
}
