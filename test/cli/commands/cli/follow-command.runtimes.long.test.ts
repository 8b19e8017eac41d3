import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { findProcess } from '../../../../src/cli/processes/process-table.ts';
import { ApplicationMachine } from '../../../support/application-machine.ts';
import { type Cluster, startCluster, until } from '../../../support/cluster.ts';

let cluster: Cluster;
let machine: ApplicationMachine;
beforeAll(async () => {
  cluster = await startCluster({ secure: true, quickElections: true });
});
afterAll(() => cluster.stop());
beforeEach(() => {
  machine = new ApplicationMachine(cluster);
});

it('passes a value as bytes, and tells a missing key from an empty value', async () => {
  await machine.run(`printf '$(x)\\0\\377' | raftkv cli set a - && raftkv cli set a.bak other`);
  const follow = machine.start(
    `exec raftkv cli follow --exact a -- sh -c 'echo "$RAFTKV_FOLLOW_COUNT:$(od -An -tx1 /dev/stdin)."'`,
  );
  await follow.waitFor(/^1: 24 28 78 29 00 ff\.\n/);
  await machine.run(`raftkv cli set a.bak new && raftkv cli set a ''`);
  await follow.waitFor(/^1:\.\n/);
  await cluster.command('cli', 'delete', 'a');
  await follow.waitFor(/^0:\.\n/);
});

it('passes all items of a prefix, and continues after a failed run', async () => {
  await cluster.command('cli', 'set', 'p:b', '2');
  const follow = machine.start(`exec raftkv cli follow p: -- sh -c 'cat; exit 3'`);
  await follow.waitFor(/exited with 3/);
  await cluster.command('cli', 'set', 'p:a', '1');
  await follow.waitFor(/\{"key":"p:a".*\n\{"key":"p:b"/);
});

it('exits with 127 if the command does not exist', async () => {
  expect(await machine.run('raftkv cli follow p: -- missing')).toEqual([127, expect.stringContaining('not found')]);
});

it.each(['SIGTERM', 'SIGKILL'])('stops a running command at %s', async (signal) => {
  const follow = machine.start(`exec raftkv cli follow p: -- sh -c 'sleep 600 & echo "$PPID $!."; wait'`);
  const [, pid, grandchild] = await follow.waitFor(/(\d+) (\d+)\./);
  process.kill(Number(pid), signal);
  expect(await follow.exited()).toBe(signal);
  await until('the grandchild to exit', async () => !findProcess(Number(grandchild)) || undefined);
});

it('shows a slow command the last of many changes across a failover, one run at a time', async () => {
  const follow = machine.start(
    `exec raftkv cli follow --exact n -- sh -c 'printf "<%s" "$(cat)"; sleep 0.3; echo ">"'`,
  );
  await follow.waitFor(/<>/);
  const writer = machine.start(`seq 1000 | sed 's/^/set n /' | raftkv cli`);
  await writer.waitFor(/stored/);
  await cluster.kill(await cluster.leader());
  await follow.waitFor(/<1000>\n/);
  expect(follow.output().replace(/raftkv: reconnect.*\n/g, '')).toMatch(/^(<\d*>\n)+$/);
});

it('outlasts a deployment that overwrites its command', async () => {
  machine.write('apply', '#!/bin/sh\necho "got $(cat)."');
  const follow = machine.start('exec raftkv cli follow --exact deployed -- ./apply');
  await follow.waitFor(/got \./);
  const deployment = machine.start('exec 3>>apply; echo open; read line');
  await deployment.waitFor(/open/);
  await machine.run('raftkv cli set deployed 1');
  await follow.waitFor(/ETXTBSY.*next change/);
  await deployment.close();
  await machine.run('raftkv cli set deployed 2');
  await follow.waitFor(/got 2\./);
});
