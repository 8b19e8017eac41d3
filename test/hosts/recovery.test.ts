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
  status,
  TARBALL,
  untilArchived,
  useHosts,
} from './operator.ts';

/** "Recover from lost machines" and `push.sh --restore`. Each test leaves a cluster that serves. */

const NODES = ['db-1', 'db-2', 'db-3'];
const SERVERS = [...NODES, 'backup-1'];
const [withMajority = 'false', withoutMajority = 'false'] = blocksOf(
  'backup-and-restore',
  'Recover from lost machines',
);
const RESTORE = './push.sh --restore backup.snapshot --discard-newer --yes';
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

describe('under a writer, the guide recovers from the loss of', () => {
  it('no machine, and a restore refuses a backup that lacks later writes', async () => {
    const writer = await startWriter();
    await operate('raftkv snapshot save backup.snapshot');
    await writer.untilMoreWrites();
    const before = await Promise.all(SERVERS.map(invocationOn));
    await expect(operate('./push.sh --restore backup.snapshot --yes')).rejects.toThrow(/later writes.*--rescue/s);
    expect(await Promise.all(SERVERS.map(invocationOn))).toEqual(before);
    const acknowledged = await writer.stop();
    await operate(`${withoutMajority} --yes`);
    expect(await countLost(acknowledged)).toBe(0);
  });

  it('one machine', async () => {
    const writer = await startWriter();
    await lose('db-3');
    await operate(withMajority);
    expect(await countLost(await writer.stop())).toBe(0);
  });

  it("two machines and the archiver's", async () => {
    const writer = await startWriter();
    // From here on, every acknowledged write is in the log of db-3.
    await lose('db-1', 'backup-1');
    await writer.untilMoreWrites();
    await lose('db-2');
    const acknowledged = await writer.stop();
    await operate(`${withoutMajority} --yes`);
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
    expect(await operate(`${withoutMajority} --yes`)).toContain('the newest: backup-1:');
    expect(await countLost(acknowledged)).toBe(Math.max(0, acknowledged - archived));
  });

  it('three machines', async () => {
    const writer = await startWriter();
    await lose(...NODES);
    const acknowledged = await writer.stop();
    const archived = await countInArchive('backup-1', `sudo raftkv export ${ON_MACHINE}`);
    await operate(`${withoutMajority} --yes`);
    expect(await countLost(acknowledged)).toBe(Math.max(0, acknowledged - archived));
  });

  it("three machines and the archiver's, from the off-site copy", async () => {
    const writer = await startWriter();
    await operate("rsync -a --rsync-path 'sudo rsync' --exclude LOCK backup-1:/var/lib/raftkv-archive/ offsite");
    await lose(...SERVERS);
    const acknowledged = await writer.stop();
    const copied = await countInArchive('laptop', 'raftkv export --archive shop/offsite');
    await operate(`${withoutMajority.replace('--rescue', '--archive offsite --rescue')} --yes`);
    expect(await countLost(acknowledged)).toBe(acknowledged - copied);
  });
});

/** Runs the restore, and kills the script after the last SSH command that matches the shell pattern has ended. */
async function restoreUntil(pattern: string): Promise<void> {
  const ssh = `#!/bin/sh\n/usr/bin/ssh "$@" || exit\ncase "$*" in ${pattern}) kill -KILL $SCRIPT_PID ;; esac\n`;
  await hosts.run('laptop', 'mkdir -p killing; cat > killing/ssh; chmod +x killing/ssh', ssh);
  const run = `PATH=~/killing:$PATH sh -c 'export SCRIPT_PID=$$; exec ${RESTORE}' || echo exit=$?`;
  expect(await operate(run)).toContain('exit=137');
}

/** Saves a backup in which `marker` has this value, and then changes it. */
const backUp = (value: string) =>
  operate(`raftkv cli set marker ${value}; raftkv snapshot save backup.snapshot; raftkv cli set marker later`);

describe('a restore that is killed and repeated', () => {
  it.each([
    { step: 'stopping one node', pattern: '*db-1*systemctl?stop*' },
    { step: 'stopping all nodes', pattern: '*db-3*systemctl?stop*' },
    { step: "setting one node's data aside", pattern: '*db-1*set-aside*' },
    { step: 'setting all data aside, and a reboot', pattern: '*db-3*set-aside*', reboots: true },
    { step: 'installing', pattern: '*db-3*install.sh*' },
    { step: 'restoring the file, and a reboot', pattern: '*snapshot?restore*', reboots: true },
    { step: 'recording the restore', pattern: '*db-3*record*' },
    { step: 'starting one node, and a reboot', pattern: '*db-1*install.sh?--start*', reboots: true },
    { step: 'starting all nodes', pattern: '*db-3*install.sh?--start*' },
  ])('after $step ends with the backup, and keeps the old data', async ({ step, pattern, reboots }) => {
    const value = step.replace(/\W+/g, '-');
    await backUp(value);
    const oldId = await clusterId();
    await restoreUntil(pattern);
    if (reboots) await Promise.all(SERVERS.map((host) => hosts.reboot(host)));
    // The later write counts wherever the interruption has left it.
    await expect(operate(RESTORE.replace('--discard-newer', ''))).rejects.toThrow('would lose later writes');
    await operate(RESTORE);

    const newId = await clusterId();
    expect(newId).not.toBe(oldId);
    expect((await status()).nodes).toMatchObject(Array(3).fill({ replica: { clusterId: newId } }));
    expect(await operate('raftkv cli get marker')).toBe(value);
    for (const host of NODES) {
      const verify = "sudo sh -ec 'for old in /var/lib/raftkv/old.*/node-*; do raftkv log verify $old; done'";
      expect(await hosts.run(host, verify)).toContain(oldId);
      expect(await hosts.run(host, `systemctl is-enabled raftkv@${host.at(-1)}`)).toBe('enabled\n');
    }
    await untilArchived(`${value}-archived`);
  });

  it('loses nothing that applications have written since', async () => {
    await backUp('repeated');
    await restoreUntil('*db-2*install.sh?--start*');
    const acknowledged = await (await startWriter()).stop();
    await expect(operate(RESTORE)).rejects.toThrow(/already restored.*push\.sh --start/s);
    await operate('./push.sh --start');
    await expect(operate(RESTORE)).rejects.toThrow('already restored');
    expect(await countLost(acknowledged)).toBe(0);
  });
});

describe('a restore', () => {
  it.each([
    {
      cause: 'a damaged backup',
      fault: 'truncate -s -9 backup.snapshot',
      repair: 'true',
      message: /SNAPSHOT_DAMAGED/,
    },
    {
      cause: "another cluster's machine",
      fault: 'ssh db-3 sudo sed -i s/^/other/ /etc/raftkv/bundle-id',
      repair: 'ssh db-3 sudo sed -i s/^other// /etc/raftkv/bundle-id',
      message: /db-3 has .* another cluster.*WRONG_CLUSTER/s,
    },
    {
      cause: 'an unreachable machine',
      fault: "printf 'Host db-3\\n  Port 9\\n' > ~/.ssh/config",
      repair: 'rm ~/.ssh/config',
      message: /raftkv bundle --remove db-3.*PEER_UNREACHABLE/s,
    },
  ])('stops no node if there is $cause', async ({ fault, repair, message }) => {
    const before = await Promise.all(SERVERS.map(invocationOn));
    await backUp('refused');
    await operate(fault);
    const output = await operate(RESTORE).catch(String);
    await operate(repair);
    expect(output).toMatch(message);
    expect(await Promise.all(SERVERS.map(invocationOn))).toEqual(before);
    expect(await operate('raftkv cli get marker')).toBe('later');
  });

  it("returns to an earlier time, and only warns if the archiver's machine is unreachable", async () => {
    await untilArchived('earlier');
    const time = (await operate('date -u +%FT%T.%3NZ')).trim();
    await untilArchived('mistake');
    const [block = 'false'] = blocksOf('backup-and-restore', 'Restore onto running machines');
    await expect(operate(block.replace(/--at \S+/, `--at ${time}`))).rejects.toThrow('pass --yes');
    await operate("printf 'Host backup-1\\n  Port 9\\n' > ~/.ssh/config");
    expect(await operate(RESTORE)).toContain('Warning: backup-1 is unreachable');
    await operate('rm ~/.ssh/config');
    expect(await operate('raftkv cli get marker')).toBe('earlier');
    await untilArchived('resumed');
  });
});
