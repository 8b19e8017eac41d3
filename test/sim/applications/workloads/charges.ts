import { charge } from '../../../../src/coordination/main.ts';
import type { Application } from '../application.ts';
import type { Stage, Workload } from '../stage.ts';
import { type Call, MARKER_TTL_SECONDS, newCall, refusalOf, type Send, sending } from './repeated-requests.ts';

/**
 * All applications charge the same accounts, and repeat their ids with the same and with other amounts. Each amount but
 * 0 is a different power of 16, so every balance shows how often each amount has been taken.
 */

interface Charge extends Call<bigint> {
  readonly id: number;
  readonly amount: bigint;
}

interface Account {
  readonly key: string;
  readonly initial: bigint;
  readonly calls: Charge[];
}

const BASE = 16n;
const IDS = [0, 1, 2, 3, 4];
const ACCOUNTS = 20;
const CALLS_PER_ACCOUNT = 12;

const usualAmountOf = (id: number) => BASE ** BigInt(2 * id);
const otherAmountOf = (id: number) => BASE * usualAmountOf(id);
const AMPLE_BALANCE = usualAmountOf(IDS.length);

export function charges(stage: Stage): Workload {
  const accounts = Array.from({ length: ACCOUNTS }, (_, i): Account => {
    // This covers some charges exactly, so their repetitions meet an account that has too little left.
    const scarce = stage.someOf(IDS).reduce((sum, id) => sum + usualAmountOf(id), 0n);
    return { key: `credit:${i}`, initial: stage.random.pick([AMPLE_BALANCE, scarce]), calls: [] };
  });

  async function chargeAny(app: Application, send: Send): Promise<void> {
    const { random } = app;
    const account = accounts.find(({ calls }) => calls.length < CALLS_PER_ACCOUNT);
    if (account === undefined) return;
    const id = random.pick(IDS);
    const amount = random.chance(0.75) ? usualAmountOf(id) : random.pick([otherAmountOf(id), 0n]);
    const call: Charge = { ...newCall<bigint>(stage, app, `charge ${account.key} ${amount} for ${id}`), id, amount };
    account.calls.push(call);
    const options = { id: random.pick([Number, BigInt, String])(id), ttlSeconds: MARKER_TTL_SECONDS };
    await send(call, (client, signal) => charge(client, account.key, amount, { ...options, signal }));
  }

  return {
    applicationsMin: 2,
    setUp: ({ store }) =>
      store.transact((transaction) => {
        for (const { key, initial } of accounts) transaction.set(key, `${initial}`);
      }),
    start: sending(stage, chargeAny),
    async finish(operator) {
      const balances = await operator.store.getMany(accounts.map(({ key }) => key));
      for (const account of accounts.filter(({ calls }) => calls.length > 0)) {
        const balance = BigInt(balances.get(account.key) ?? -1);
        checkBalance(stage, account, balance, newCall(stage, operator, `the last read of ${account.key}`));
        for (const call of account.calls) checkOutcome(stage, account, call, balance);
      }
    },
  };
}

/** The amounts that have been taken for this id, each as often as it was taken. */
function takenFor(id: number, { initial }: Account, balance: bigint): bigint[] {
  return [usualAmountOf(id), otherAmountOf(id)].flatMap((amount) =>
    Array.from({ length: Number(((initial - balance) / amount) % BASE) }, () => amount),
  );
}

/** A balance includes each charge that had succeeded before the read, and none that fails or starts after it. */
function checkBalance(stage: Stage, account: Account, balance: bigint, read: Call<unknown>): void {
  const check = (holds: boolean, problem: string) =>
    stage.check('charge', holds, () => `${read.name} got ${balance} of ${account.initial}, ${problem}`);
  check(balance >= 0n && balance <= account.initial, 'which is out of bounds');
  for (const id of IDS) {
    const taken = takenFor(id, account, balance);
    check(taken.length <= 1, `so the id ${id} was charged ${taken.join(' and ')}`);
    const [paid = 0n] = taken;
    const calls = account.calls.filter((call) => call.id === id && call.startedAt < read.endedAt);
    const isExplained = calls.some(({ amount, outcome }) => amount === paid && outcome.status !== 'failed');
    check(paid === 0n || isExplained, `so ${paid} was taken, although each such call reported that nothing changed`);
    for (const call of calls)
      if (call.outcome.status === 'done' && (call === read || call.endedAt < read.startedAt))
        check(call.amount === paid, `so the id ${id} has paid ${paid}, although ${call.name} succeeded`);
  }
}

function checkOutcome(stage: Stage, account: Account, call: Charge, lastBalance: bigint): void {
  const { name, id, amount, outcome } = call;
  if (outcome.status === 'done') checkBalance(stage, account, outcome.result, call);
  if (outcome.status === 'unknown' && /has been charged/.test(`${outcome.error}`)) stage.count('chargesWithoutBalance');
  if (outcome.status !== 'failed' || Object(outcome.error).code !== 'REQUEST_REFUSED') return;

  const others = account.calls.filter((other) => other.id === id && other.outcome.status !== 'failed');
  const [paid = 0n] = takenFor(id, account, lastBalance);
  const isReused = paid !== amount && others.some((other) => other.amount === paid && other.startedAt < call.endedAt);
  const isRepetition = others.some((other) => other.outcome.status === 'done' && other.endedAt < call.startedAt);
  const reason = refusalOf(call);
  // A balance only falls, so an amount that it did not cover is not covered at the end either.
  const isTrue =
    reason === 'ID_REUSED' ? isReused : reason === 'OUT_OF_BOUNDS' && lastBalance < amount && !isRepetition;
  stage.check('true errors', isTrue, () => `${name} was refused without a cause: ${outcome.error}`);
  stage.count(`charges refused with ${reason}`);
}
