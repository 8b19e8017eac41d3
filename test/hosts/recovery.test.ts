import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { afterEach, beforeAll, describe, expect, it } from 'vitest';
import { until } from '../support/cluster.ts';
import {
  blocksOf,
  hosts,
  installCluster,
  invocationOn,
  ON_MACHINE,
  operate,
  restoreBlock,
  status,
  TARBALL,
  untilArchived,
  useHosts,
} from './operator.ts';

/** "Recover from lost machines" in the backup guide. Each test leaves a cluster that serves. */

const NODES = ['db-1', 'db-2', 'db-3'];
const SERVERS = [...NODES, 'backup-1'];
const [withMajority] = blocksOf('backup-and-restore', 'Recover from lost machines');
const [saveArchive = 'false', saveOffsite = 'false', saveSurvivor = 'false', inspectAll] = blocksOf(
  'backup-and-restore',
  'Find the newest data',
);
const RESTORE = restoreBlock('backup.snapshot');
const WRITES_BEFORE_LOSS = 200;

useHosts(['laptop', 'app-1', ...SERVERS]);
beforeAll(async () => {
  await installCluster('current');
  await operate(
    `rsync -a clients/app/ app-1:credentials/; scp ../${TARBALL} app-1:; ssh app-1 npm install ./${TARBALL}`,
  );
});
afterEach(async () => {
  await operate('rm -rf *.snapshot offsite');
  // The disks are in memory.
  for (const host of NODES) await hosts.run(host, "sudo sh -c 'rm -rf /var/lib/raftkv/old.*'");
});

/** Increments a counter without a pause. */
async function startWriter() {
  const program = `import { connect } from 'raftkv'; import options from './credentials/options.mjs';
    const store = connect(options);
    process.stdin.resume().on('end', () => process.exit());
    for (;;) await store.incr('app:count').then((count) => console.log(String(count)), () => {});`;
  const child = hosts.start('app-1', `node --input-type=module --eval "${program}"`);
  let acknowledged = 0;
  let writes = 0;
  createInterface({ input: child.stdout }).on('line', (line) => {
    acknowledged = Number(line);
    writes++;
  });
  const untilMoreWrites = () => {
    const wanted = writes + WRITES_BEFORE_LOSS;
    return until('the writer', async () => writes >= wanted || undefined);
  };
  await untilMoreWrites();
  return {
    untilMoreWrites,
    /** Returns the last acknowledged value. */
    async stop(): Promise<number> {
      child.stdin.end();
      await once(child, 'close');
      return acknowledged;
    },
  };
}

async function lose(...names: string[]): Promise<void> {
  await Promise.all(names.map((host) => hosts.reimage(host)));
  for (const host of names) await operate(`ssh-keygen -R ${host}`);
}

/** Returns how many acknowledged writes the cluster lacks, after checking that it serves and is archived. */
async function countLost(acknowledged: number): Promise<number> {
  expect(await status()).toMatchObject({ voters: [1, 2, 3] });
  const lost = Math.max(0, acknowledged - Number(await operate('raftkv cli get app:count')));
  console.log(`acknowledged writes lost: ${lost}; the counter had reached ${acknowledged}`);
  await untilArchived(`after-${acknowledged}`);
  return lost;
}

async function countInArchive(host: string, command: string): Promise<number> {
  const item = await hosts.run(host, `${command} --at latest --offline --prefix app:count 2>/dev/null`);
  return Number(JSON.parse(item).value);
}

const clusterId = async (): Promise<string> => (await status()).nodes[0].replica.clusterId;

const saveNode = (id: number) => saveSurvivor.replaceAll(/(db-|id=)3/g, `$1${id}`);
const copyOffsite = () =>
  operate("rsync -a --rsync-path 'sudo rsync' --exclude LOCK backup-1:/var/lib/raftkv-archive/ offsite");

/** Saves a backup with each block, and restores the one that the guide says to choose. Returns its file name. */
async function restoreNewest(...saveBlocks: string[]): Promise<string> {
  for (const block of saveBlocks) await operate(block);
  const summaries = (await operate(inspectAll)).matchAll(/^== (\S+)$.*?entry (\d+) of term (\d+)/gms);
  const backups = Array.from(summaries, ([, file = '', entry, term]) => ({
    file,
    entry: Number(entry),
    term: Number(term),
  }));
  expect(backups).toHaveLength(saveBlocks.length);
  console.log(JSON.stringify(backups));
  const file = backups.sort((a, b) => b.term - a.term || b.entry - a.entry)[0]?.file ?? '';
  await operate(restoreBlock(file));
  return file;
}

describe('under a writer, the guide recovers from the loss of', () => {
  it('no machine', async () => {
    const acknowledged = await (await startWriter()).stop();
    await restoreNewest(saveArchive, ...[1, 2, 3].map(saveNode));
    expect(await countLost(acknowledged)).toBe(0);
  });

  it('one machine', async () => {
    const writer = await startWriter();
    await lose('db-3');
    await operate(withMajority);
    expect(await countLost(await writer.stop())).toBe(0);
  });

  it('two machines', async () => {
    const writer = await startWriter();
    // From here on, every acknowledged write is in the log of db-3.
    await lose('db-1');
    await writer.untilMoreWrites();
    await lose('db-2');
    const acknowledged = await writer.stop();
    await restoreNewest(saveArchive, saveNode(3));
    expect(await countLost(acknowledged)).toBe(0);
    expect(await hosts.run('db-3', 'sudo ls /var/lib/raftkv')).toMatch(/^node-3\nold\.\w+\n$/);
  });

  it("two machines and the archiver's", async () => {
    const writer = await startWriter();
    await copyOffsite();
    await lose('db-2', 'backup-1');
    await writer.untilMoreWrites();
    await lose('db-3');
    const acknowledged = await writer.stop();
    expect(await restoreNewest(saveOffsite, saveNode(1))).toBe('db-1.snapshot');
    expect(await countLost(acknowledged)).toBe(0);
  });

  it('two machines, if the survivor is behind the archive', async () => {
    const writer = await startWriter();
    await hosts.run('db-1', 'sudo systemctl stop raftkv@1');
    await writer.untilMoreWrites();
    await untilArchived('ahead');
    await lose('db-2', 'db-3');
    const acknowledged = await writer.stop();
    const archived = await countInArchive('backup-1', `sudo raftkv export ${ON_MACHINE}`);
    expect(await restoreNewest(saveArchive, saveNode(1))).toBe('archive.snapshot');
    expect(await countLost(acknowledged)).toBe(Math.max(0, acknowledged - archived));
  });

  it('three machines', async () => {
    const writer = await startWriter();
    await lose(...NODES);
    const acknowledged = await writer.stop();
    const archived = await countInArchive('backup-1', `sudo raftkv export ${ON_MACHINE}`);
    await restoreNewest(saveArchive);
    expect(await countLost(acknowledged)).toBe(Math.max(0, acknowledged - archived));
  });

  it("three machines and the archiver's", async () => {
    const writer = await startWriter();
    await copyOffsite();
    await lose(...SERVERS);
    const acknowledged = await writer.stop();
    const copied = await countInArchive('laptop', 'raftkv export --archive shop/offsite');
    await restoreNewest(saveOffsite);
    expect(await countLost(acknowledged)).toBe(acknowledged - copied);
  });
});

/** Runs the restore in its own process group, and kills that after the SSH command that matches the shell pattern. */
async function restoreUntil(pattern: string): Promise<void> {
  const ssh = `#!/bin/sh\n/usr/bin/ssh "$@" || exit\ncase "$*" in ${pattern}) kill -KILL 0 ;; esac\n`;
  await hosts.run('laptop', 'mkdir -p killing; cat > killing/ssh; chmod +x killing/ssh', ssh);
  await hosts.run('laptop', 'cat > killing/restore.sh', RESTORE);
  expect(await operate('PATH=~/killing:$PATH setsid sh ~/killing/restore.sh || echo exit=$?')).toContain('exit=137');
}

/** Saves a backup in which `marker` has this value, and then changes it. */
const backUp = (value: string) =>
  operate(`raftkv cli set marker ${value}; raftkv snapshot save backup.snapshot; raftkv cli set marker later`);

async function expectSetAside(id: string): Promise<void> {
  const verify = "sudo sh -ec 'for old in /var/lib/raftkv/old.*/node-*; do raftkv log verify $old; done'";
  for (const host of NODES) expect(await hosts.run(host, verify)).toContain(id);
}

describe('a restore that is killed', () => {
  it.each([
    { step: 'installing', pattern: '*db-3*install.sh*' },
    { step: 'stopping one node', pattern: 'db-1*disable*' },
    { step: 'stopping all nodes', pattern: 'db-3*disable*' },
    { step: "setting one node's data aside", pattern: 'db-1*mktemp*' },
    { step: 'setting all data aside, and a reboot,', pattern: 'db-3*mktemp*', reboots: true },
    { step: 'restoring the file', pattern: '*snapshot?restore*' },
    { step: 'starting one node', pattern: '*db-1*install.sh?--start*' },
    { step: 'starting all nodes', pattern: '*db-3*install.sh?--start*' },
  ])('after $step can be repeated, and keeps the old data', async ({ step, pattern, reboots }) => {
    const value = step.replace(/\W+/g, '-');
    await backUp(value);
    const oldId = await clusterId();
    await restoreUntil(pattern);
    if (reboots) {
      await Promise.all(NODES.map((host) => hosts.reboot(host)));
      for (const host of NODES) expect(await invocationOn(host)).toBe('');
    }
    await operate(RESTORE);

    const { nodes } = await status();
    const newId = nodes[0].replica.clusterId;
    expect(newId).not.toBe(oldId);
    expect(nodes).toMatchObject(Array(3).fill({ replica: { clusterId: newId } }));
    expect(await operate('raftkv cli get marker')).toBe(value);
    await expectSetAside(oldId);
    for (const host of NODES)
      expect(await hosts.run(host, `systemctl is-enabled raftkv@${host.at(-1)}`)).toBe('enabled\n');
    await untilArchived(`${value}-archived`);
  });

  it('keeps later writes if only its last two commands are repeated, and otherwise sets them aside', async () => {
    await backUp('repeated');
    await restoreUntil('*db-2*install.sh?--start*');
    const acknowledged = await (await startWriter()).stop();
    await operate(RESTORE.split('\n').slice(-3, -1).join('\n'));
    expect(await countLost(acknowledged)).toBe(0);
    const restoredId = await clusterId();
    await operate(RESTORE);
    expect(await operate('raftkv cli get marker')).toBe('repeated');
    await expectSetAside(restoredId);
  });
});

describe('a restore', () => {
  it.each([
    { cause: 'a damaged backup', fault: 'truncate -s -9 backup.snapshot', message: /SNAPSHOT_DAMAGED/ },
    {
      cause: "another cluster's backup",
      fault: `mkdir offsite; cd offsite; raftkv init --cluster shop-2 --nodes 1
        raftkv snapshot restore ../backup.snapshot; cp raftkv-data/node-1/snapshots/* ../backup.snapshot`,
      message: /^Not a backup of shop/m,
    },
    {
      cause: "another cluster's machine",
      fault: 'ssh db-3 sudo sed -i s/^/other/ /etc/raftkv/bundle-id',
      repair: 'ssh db-3 sudo sed -i s/^other// /etc/raftkv/bundle-id',
      message: /did not come from this operator's directory.*failed on db-3/s,
    },
    {
      cause: 'an unreachable machine',
      fault: 'ssh db-3 sudo systemctl stop ssh',
      message: /Connection refused.*failed on db-3/s,
    },
  ])('stops no node if there is $cause', async ({ fault, repair = 'true', message }) => {
    const before = await Promise.all(SERVERS.map(invocationOn));
    await backUp('refused');
    await operate(fault);
    const output = await operate(RESTORE).then(() => 'succeeded', String);
    await hosts.run('db-3', 'sudo systemctl start ssh');
    await operate(repair);
    expect(output).toMatch(message);
    expect(await Promise.all(SERVERS.map(invocationOn))).toEqual(before);
    expect(await operate('raftkv cli get marker')).toBe('later');
  });

  it('returns to an earlier time, without a machine that has no replacement', async () => {
    await untilArchived('earlier');
    const time = (await operate('date -u +%FT%T.%3NZ')).trim();
    await untilArchived('mistake');
    await hosts.reimage('db-1');
    await operate('raftkv bundle --remove db-1');
    await restoreNewest(saveArchive.replace('latest', time));
    expect(await status()).toMatchObject({ voters: [2, 3] });
    expect(await operate('raftkv cli get marker')).toBe('earlier');
    await untilArchived('resumed');
  });
});
