/** The clients whose experience the benchmark reports. Each repeatedly writes its own key and reads it back. */
import { setTimeout as sleep } from 'node:timers/promises';
import type * as Library from '../../../src/client/main.ts';
import { type Cluster, untilHighestLevel } from '../../../test/support/cluster.ts';
import { percentile } from '../../../test/support/stored-data.ts';

const { connect }: typeof Library = await import(new URL('../../../dist/library.js', import.meta.url).href);

export const CLIENTS = 12;
/** The mean pause between a client's calls, which keeps a small machine mostly idle. */
const THINK_MS = 50;

export interface Events {
  /** By how much the term has risen, so a split vote counts too. */
  readonly elections: number;
  /** The log message of each leadership transfer. */
  readonly transfers: readonly string[];
  /** The reason of each `failover` event. */
  readonly moves: readonly string[];
  readonly errors: readonly string[];
}

export class Application {
  /** Chooses the size to which each value is padded. */
  valueBytes: () => number = () => 0;
  readonly #cluster: Cluster;
  readonly #moves: string[] = [];
  readonly #errors: string[] = [];
  readonly #loops: Promise<void>[];
  #latenciesMs: number[][] = [];
  #isStopping = false;

  static async start(cluster: Cluster, warmUpSeconds: number): Promise<Application> {
    await untilHighestLevel(cluster);
    const application = new Application(cluster);
    await sleep(warmUpSeconds * 1000);
    return application;
  }

  private constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#loops = Array.from({ length: CLIENTS }, (_, i) => this.#runClient(i));
  }

  /** Returns each client's median latency, or infinity if none of its calls has ended. */
  async measure(seconds: number): Promise<number[]> {
    this.#latenciesMs = this.#loops.map(() => []);
    await sleep(seconds * 1000);
    return this.#latenciesMs.map((own) => (own.length === 0 ? Number.POSITIVE_INFINITY : percentile(own, 0.5)));
  }

  /** Returns a function that stops the clients, and reports the events from now until their last calls have ended. */
  async record(): Promise<() => Promise<Events>> {
    const firstTerm = await this.#term();
    const firstLine = this.#cluster.lines().length;
    this.#moves.length = 0;
    this.#errors.length = 0;
    return async () => {
      this.#isStopping = true;
      await Promise.all(this.#loops);
      const elections = (await this.#term()) - firstTerm;
      const lines = this.#cluster.lines().slice(firstLine);
      const transfers = lines.flatMap((line) => /"msg":"(transferring leadership[^"]*)/.exec(line)?.[1] ?? []);
      return { elections, transfers, moves: this.#moves, errors: this.#errors };
    };
  }

  async #term(): Promise<number> {
    return (await this.#cluster.status(await this.#cluster.leader()))?.term ?? Number.NaN;
  }

  async #runClient(index: number): Promise<void> {
    const client = connect({ nodes: this.#cluster.addresses });
    client.on('failover', ({ from, to, reason }) =>
      this.#moves.push(reason.replaceAll(from, 'its node').replaceAll(to, 'another node')),
    );
    const key = `client:${index}`;
    for (let round = 0; !this.#isStopping; round++) {
      const value = `${round}`.padEnd(this.valueBytes());
      const startMs = performance.now();
      try {
        await client.set(key, value);
        if ((await client.get(key)) !== value) this.#errors.push('a read did not return the value just written');
      } catch (error) {
        this.#errors.push(String(error));
      }
      this.#latenciesMs[index]?.push(performance.now() - startMs);
      await sleep(THINK_MS * (0.5 + Math.random()));
    }
    await client.close();
  }
}
