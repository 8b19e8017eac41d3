import { isDeepStrictEqual } from 'node:util';
import { runOnce } from '../../../../src/coordination/main.ts';
import { type Application, OwnError } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';
import { type Call, MARKER_TTL_SECONDS, newCall, refusalOf, type Send, sending } from './repeated-requests.ts';

/**
 * All applications send and repeat the same requests with `runOnce`. Each execution of the work writes a receipt under
 * a key of its own, so the stored receipts show which executions have committed.
 */

interface OrderCall extends Call<unknown> {
  readonly fingerprint: string | undefined;
  readonly receipts: number[];
}

/** Requests of different scopes share their ids. */
const SCOPES = ['ada', 'ada:1', 7];
const FINGERPRINTS = ['row 5', 'row 5', 'row 5', 'row 6', undefined];

const resultOf = (receipt: number) => ({ receipt, date: new Date(receipt) });

export function orders(stage: Stage): Workload {
  const requests: OrderCall[][] = [];
  /** A counter that all requests read makes their transactions conflict, and run again. */
  const hasConflicts = stage.random.chance(0.5);
  let receiptCount = 0;

  function order(app: Application, send: Send): Promise<void> {
    const { random } = app;
    if (requests.length === 0 || random.chance(0.35)) requests.push([]);
    const index = Math.max(0, requests.length - 1 - random.pick([0, 0, 0, 1, 5]));
    const scope = SCOPES[index % SCOPES.length] ?? '';
    const id = random.pick([Number, BigInt, String])(Math.floor(index / SCOPES.length));
    const fingerprint = random.pick(FINGERPRINTS);
    const call: OrderCall = { ...newCall(stage, app, `runOnce ${scope} ${id}`), fingerprint, receipts: [] };
    requests[index]?.push(call);
    return send(call, (client, signal) =>
      runOnce(client, { scope, id, ttlSeconds: MARKER_TTL_SECONDS, fingerprint, signal }, async (transaction) => {
        const receipt = receiptCount++;
        call.receipts.push(receipt);
        transaction.set(`receipt:${receipt}`, '');
        if (hasConflicts) transaction.set('orders', `${Number(await transaction.get('orders')) + 1}`);
        if (random.chance(0.3)) await app.sleep(random.between(0, 100));
        if (random.chance(0.1)) throw new OwnError('the work failed');
        return resultOf(receipt);
      }),
    );
  }

  function checkRequest(calls: readonly OrderCall[], stored: ReadonlySet<string>): void {
    const commits = calls.flatMap((call) =>
      call.receipts.filter((receipt) => stored.has(`receipt:${receipt}`)).map((receipt) => ({ call, receipt })),
    );
    stage.check('runOnce', commits.length <= 1, () => `${commits.map(({ call }) => call.name)} have all committed`);
    const [commit] = commits;
    for (const call of calls) {
      const { name, outcome, fingerprint } = call;
      const isOtherRequest = new Set([fingerprint, commit?.call.fingerprint].filter(Boolean)).size > 1;
      if (outcome.status === 'done') {
        const expected = commit && JSON.parse(JSON.stringify(resultOf(commit.receipt)));
        const isRight = commit !== undefined && isDeepStrictEqual(outcome.result, expected);
        stage.check('runOnce', isRight, () => `${name} got ${JSON.stringify(outcome.result)}, not ${commit?.receipt}`);
        stage.check('runOnce', !isOtherRequest, () => `${name} got the result of another fingerprint`);
        if (call !== commit?.call) stage.count('ordersRepeated');
      } else if (outcome.status === 'failed') {
        stage.check('runOnce', call !== commit?.call, () => `${name} has committed, despite ${outcome.error}`);
        if (Object(outcome.error).code !== 'REQUEST_REFUSED') continue;
        const isTrue = refusalOf(call) === 'ID_REUSED' && isOtherRequest;
        stage.check('true errors', isTrue, () => `${name} was refused without a cause: ${outcome.error}`);
        stage.count('ordersRefused');
      }
    }
  }

  return {
    applicationsMin: 2,
    start: sending(stage, order),
    async finish({ store }) {
      const stored = new Set<string>();
      for await (const key of store.keys('receipt:')) stored.add(key);
      for (const calls of requests) checkRequest(calls, stored);
    },
  };
}
