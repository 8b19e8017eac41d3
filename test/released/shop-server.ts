/**
 * An application process for `mixed-idempotency.long.test.ts`, which sends it commands. It calls `runOnce`, `charge`
 * and `runEveryPeriod` either from the library, or from a copy of 4.0.0's `examples/recipes.js`.
 */
import type * as Library from '../../src/library/main.ts';

interface Settings {
  readonly name: string;
  readonly libraryUrl: string;
  readonly recipesUrl: string | undefined;
  readonly connection: Library.ConnectOptions;
  readonly lockTtlSeconds: number;
}

export type Command =
  | { readonly kind: 'connect'; readonly settings: Settings }
  | { readonly kind: 'order'; readonly id: number; readonly amount: number }
  | { readonly kind: 'startJob'; readonly job: string; readonly periodMs: number }
  | { readonly kind: 'stopJob' };

/** The list under the job's name has one for each commit, in their order. */
export interface Run {
  readonly server: string;
  readonly dueMs: number;
}

type Store = Library.RaftkvClient;
type Work = (transaction: Library.TransactionContext) => Promise<unknown>;

interface Recipes extends Pick<typeof Library, 'charge' | 'runEveryPeriod'> {
  runOnce(store: Store, user: string, id: string, options: { ttlSeconds: number }, work: Work): Promise<unknown>;
}

const ttlSeconds = 3_600;

async function openShop({ name, libraryUrl, recipesUrl, connection, lockTtlSeconds }: Settings) {
  const library: typeof Library = await import(libraryUrl);
  const recipes: Recipes | undefined = recipesUrl === undefined ? undefined : await import(recipesUrl);
  const { charge, runEveryPeriod } = recipes ?? library;
  const store = library.connect(connection);
  let stopJob = async () => {};

  return {
    async order(number: number, amount: number) {
      // Both need escaping in a key.
      const [scope, id] = ['ada lovelace', `order:${number}`];
      const work: Work = async (transaction) => {
        transaction.sum(`commits:${number}`, 1);
        return { server: name, ticket: await transaction.incr('tickets'), date: new Date(number) };
      };
      const receipt = await (recipes?.runOnce(store, scope, id, { ttlSeconds }, work) ??
        library.runOnce(store, { scope, id, ttlSeconds, fingerprint: `${amount}` }, work));
      return { receipt, balance: await charge(store, `credit:${number}`, amount, { id, ttlSeconds }) };
    },
    startJob(job: string, periodMs: number) {
      const stopping = new AbortController();
      const options = { periodMs, ttlSeconds: lockTtlSeconds, signal: stopping.signal };
      const running = runEveryPeriod(store, job, options, async (transaction, date) => {
        const runs = (await transaction.getJson<Run[]>(job)) ?? [];
        transaction.setJson(job, [...runs, { server: name, dueMs: date.getTime() }]);
      });
      stopJob = () => {
        stopping.abort();
        return running;
      };
    },
    stopJob: () => stopJob(),
  };
}

let shop: Awaited<ReturnType<typeof openShop>>;

async function execute(command: Command): Promise<unknown> {
  switch (command.kind) {
    case 'connect':
      shop = await openShop(command.settings);
      return undefined;
    case 'order':
      return shop.order(command.id, command.amount);
    case 'startJob':
      return shop.startJob(command.job, command.periodMs);
    case 'stopJob':
      return shop.stopJob();
  }
}

// A failed command is an unhandled rejection, which ends the process and thereby fails the test.
process.on('message', async ([tag, command]: [number, Command]) => process.send?.([tag, await execute(command)]));
process.on('disconnect', () => process.exit());
