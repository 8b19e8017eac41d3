import { reasonOf } from '../../../../src/base/errors.ts';
import type { Client } from '../../../../src/client/main.ts';
import type { Application, Outcome } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';

/** What the workloads of `runOnce` and `charge` share: how a request is sent and disturbed, and what came of it. */

/** Outlasts the run. */
export const MARKER_TTL_SECONDS = 3_600;

/** These separate a commit from its response, or from the read that follows it. */
const AIMED_FAULTS = ['forgetConnections', 'evictSessionUnnoticed', 'revokeGrants', 'closeClient', 'killNode'] as const;
const AIMED_FAULTS_MAX = 4;

export interface Call<Result> {
  readonly name: string;
  readonly startedAt: number;
  /** Infinite, with an unknown outcome, while the call is pending. That lasts forever in a killed application. */
  endedAt: number;
  outcome: Outcome<Result>;
}

export const newCall = <Result>({ world }: Stage, app: Application, name: string): Call<Result> => ({
  name: `${name} of ${app.name}`,
  startedAt: world.nextTimestamp(),
  endedAt: Number.POSITIVE_INFINITY,
  outcome: { status: 'unknown', error: undefined },
});

export const refusalOf = ({ outcome }: Call<unknown>) =>
  outcome.status === 'failed' ? reasonOf(outcome.error) : undefined;

export type Send = <Result>(
  call: Call<Result>,
  start: (client: Client, signal: AbortSignal | undefined) => Promise<Result>,
) => Promise<void>;

/** Each application repeats `step`, at times twice at once. The caller checks whether each refusal was true. */
export function sending(stage: Stage, step: (app: Application, send: Send) => Promise<void>): Workload['start'] {
  const { roundTripMs } = stage.cluster;
  const kinds = stage.someOf(AIMED_FAULTS);
  let faultsLeft = stage.random.pick([0, AIMED_FAULTS_MAX, AIMED_FAULTS_MAX]);
  return (app, faults) => {
    const { random, store } = app;
    // Chance would rarely put a fault between the commit of a charge and the read of its balance.
    const getMany: Client['getMany'] = async (...args) => {
      if (random.chance(0.1) && faultsLeft-- > 0) {
        faults.aimAt(app, random.pick(['revokeGrants', 'closeClient'] as const), 0, random.between(100, 1_000));
        await app.sleep(roundTripMs);
      }
      return store.getMany(...args);
    };
    const clients = [store, store, app.wrap(store), { ...store, getMany }];
    const send: Send = async (call, start) => {
      if (random.chance(0.05) && faultsLeft-- > 0)
        faults.aimAt(app, random.pick(kinds), random.between(0, roundTripMs / 2), random.between(100, 1_000));
      const client = random.pick(clients);
      const signal = app.maybeSignal(0.2, roundTripMs);
      const isExcused = (code: string) =>
        signal?.aborted === true && (code === 'NOT_DONE' || code === 'OUTCOME_UNKNOWN');
      const name = `${call.name}${client === store ? '' : ' through a wrapper'}`;
      call.outcome = await app.call(name, () => start(client, signal), { mayFailWith: ['REQUEST_REFUSED'], isExcused });
      call.endedAt = stage.world.nextTimestamp();
    };
    app.loop(200, async () => void (await Promise.all([step(app, send), random.chance(0.3) && step(app, send)])));
  };
}
