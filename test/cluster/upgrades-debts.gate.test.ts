import { rmSync } from 'node:fs';
import { resolve } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { SIGNED_BOUND_LEVEL } from '../../src/base/versions.ts';
import { itemsOf } from '../fixtures/content.ts';
import { builtRelease } from '../support/build-commit.ts';
import { releaseOf } from '../support/releases.ts';
import { converse } from '../support/text-client.ts';
import { type Application, openApplication, startCounterLoad, transfer, unlessRefused } from './counter-load.ts';
import { ALL, allWell, change, cleanUpAfterEachTest, cluster, startAll, untilLevel, upgrade } from './upgrades.ts';

/** A bound reads a debt as a huge count until the upgrade from 3.0.0 is finished, and as negative from then on. */

const OLD = releaseOf('3.0.0');
const TWO_TO_63 = 2n ** 63n;
const TWO_TO_64 = 2n ** 64n;

cleanUpAfterEachTest();

async function open(folder: string): Promise<Application> {
  const application = await openApplication(folder, cluster);
  onTestFinished(() => application.client.close());
  return application;
}

/** Tries each bounded operation on a debt of 30, and returns the balance after it, or `refused`. */
async function outcomesOnDebt({ client, counter }: Application) {
  const balanceAfter = async (operation: () => Promise<unknown>) => {
    await client.set('bank', '1000');
    await client.set('debtor', '100');
    await counter('debtor').add(-130);
    const outcome = await unlessRefused(operation());
    const balance = await counter('debtor').total();
    return outcome === 'refused' && balance === -30n ? outcome : balance;
  };
  return {
    spend: await balanceAfter(() => client.incr('debtor', -5000, { min: 0 })),
    transferOut: await balanceAfter(() => transfer(client, 'debtor', 'bank', 5000)),
    payPart: await balanceAfter(() => client.incr('debtor', 10, { max: 100 })),
    payOff: await balanceAfter(() => client.incr('debtor', 50, { max: 100 })),
    transferIn: await balanceAfter(() => transfer(client, 'bank', 'debtor', 50)),
  };
}

const UNSIGNED = { spend: -5030n, transferOut: -5030n, payPart: 'refused', payOff: 'refused', transferIn: 'refused' };
const SIGNED = { spend: 'refused', transferOut: 'refused', payPart: -20n, payOff: 20n, transferIn: 20n };

async function finishUpgrade(): Promise<void> {
  expect(await cluster.command('upgrade', 'finish')).toMatchObject({ code: 0 });
  for (const id of ALL)
    await expect.poll(async () => (await cluster.status(id))?.level).toBeGreaterThanOrEqual(SIGNED_BOUND_LEVEL);
}

it('counters of both releases stay exact through an upgrade and a rollback, and bounds see debts once it is finished', async () => {
  await startAll(OLD.version);
  await untilLevel(OLD.level);
  const applications = [await open(await builtRelease(OLD.version)), await open(resolve(import.meta.dirname, '../..'))];
  const load = startCounterLoad(applications);
  onTestFinished(() => load.stop());
  const expectOutcomes = async (expected: typeof UNSIGNED | typeof SIGNED) => {
    for (const application of applications) expect(await outcomesOnDebt(application)).toEqual(expected);
    await load.progress();
  };

  await expectOutcomes(UNSIGNED);
  for (const release of ['this', OLD.version, 'this'] as const)
    for (const id of ALL) {
      await upgrade(release, [id]);
      await expectOutcomes(UNSIGNED);
    }
  await finishUpgrade();
  await expectOutcomes(SIGNED);
  await upgrade('this', [await cluster.leader()]);
  await expectOutcomes(SIGNED);
  await load.expectExactTotals();
  await allWell();
});

/** The two rules give each of these sums a different outcome. */
const SUMS = [
  { count: TWO_TO_64 - 30n, line: 'sumdown KEY 5 0 0', unsigned: TWO_TO_64 - 35n, signed: 'refused' },
  { count: TWO_TO_63, line: 'sumdown KEY 1 0 0', unsigned: TWO_TO_63 - 1n, signed: 'refused' },
  { count: TWO_TO_64 - 30n, line: 'sumup KEY 50 0 100', unsigned: 'refused', signed: 20n },
  { count: TWO_TO_63, line: 'sumup KEY 1 0 100', unsigned: 'refused', signed: TWO_TO_63 + 1n },
  { count: TWO_TO_63 - 1n, line: `sumup KEY 1 0 ${TWO_TO_64 - 1n}`, unsigned: TWO_TO_63, signed: 'refused' },
] as const;

/** Sends each sum alone and in a transaction, on keys that start with `prefix`, and checks what is stored. */
async function expectSums(prefix: string, rule: 'unsigned' | 'signed'): Promise<void> {
  const client = await cluster.connect(1);
  for (const [i, { count, line, [rule]: outcome }] of SUMS.entries())
    for (const [form, request] of Object.entries({ alone: line, transaction: `begin\r\n${line}\r\ncommit` })) {
      const key = `${prefix}-${form}-${i}`;
      await client.set(key, `${count}`);
      await converse(cluster.node(1).clientPort, `${request.replace('KEY', key)}\r\n`);
      expect(await client.get(key), key).toBe(`${outcome === 'refused' ? count : outcome}`);
    }
}

it('bounded sums on counts of 2^63 and more replay by the rule of the level at which they were logged', async () => {
  await startAll(OLD.version);
  await untilLevel(OLD.level);
  await expectSums('released', 'unsigned');
  const writtenByRelease = await itemsOf(cluster.node(1).clientPort);
  await upgrade('this');
  await expectSums('unfinished', 'unsigned');
  await finishUpgrade();
  await expectSums('finished', 'signed');
  const written = await itemsOf(cluster.node(1).clientPort);
  expect(written).toMatchObject(writtenByRelease);

  await change(ALL, 'this');
  await allWell();
  // A new node gets the same log from its leader.
  await cluster.kill(3, 'SIGTERM');
  rmSync(cluster.directory(3), { recursive: true });
  await cluster.start(3);
  await allWell();
  for (const id of ALL) {
    expect(await cluster.status(id), 'no snapshot has replaced the log').toMatchObject({ snapshotIndex: 0 });
    expect(await itemsOf(cluster.node(id).clientPort)).toEqual(written);
  }
});
