import { beforeEach, describe, expect, it } from 'vitest';
import { silentLogger } from '../../src/base/logger.ts';
import { Cluster, ELECTION_MS } from './cluster.ts';

describe('a leadership transfer logs its reason and target in one line', () => {
  let cluster: Cluster;
  let lines: object[];

  beforeEach(async () => {
    lines = [];
    const record = (level: string) => (fields: object, message: string) => {
      if (message.includes('leadership')) lines.push({ level, message, ...fields });
    };
    cluster = await Cluster.start({ logger: { ...silentLogger, info: record('info'), warn: record('warn') } });
  });

  async function expectOneLine(reason: string, explanation: string, fields: object = {}): Promise<void> {
    await cluster.run(ELECTION_MS);
    const to = cluster.leader();
    expect([2, 3]).toContain(to);
    const message = `transferring leadership to node ${to}: ${explanation}`;
    expect(lines).toEqual([{ level: 'info', message, to, reason, ...fields }]);
  }

  it('at shutdown', async () => {
    void cluster.replica(1).transferLeadership();
    await expectOneLine('shutdown', 'this node is shutting down');
  });

  it('when the leader is removed', async () => {
    // The old leader may be gone before it learns the outcome.
    void cluster
      .replica(1)
      .changeMembers({ op: 'remove', id: 1 })
      .catch(() => {});
    await expectOneLine('removed', 'this node is being removed from the voters');
  });

  it('when the disk is full', async () => {
    cluster.replica(1).setDiskFull(true);
    await expectOneLine('fullDisk', 'the disk of this node is full');
  });

  it('as a warning when the disk stalls', async () => {
    cluster.node(1).disk.stall();
    cluster.set(3, 'a', 'x');
    await expectOneLine('slowDisk', 'the disk of this node is slower than that of another node', {
      level: 'warn',
      code: 'DISK_SLOW',
      remedy: expect.any(String),
      waitingBytes: expect.any(Number),
    });
  });

  it('when a follower receives all writes', { tags: 'long' }, async () => {
    for (let i = 0; i < 320; i++) {
      cluster.set(3, 'a', 'x');
      await cluster.run(5);
    }
    await expectOneLine('writes', 'that node receives nearly all writes', { to: 3 });
  });

  it('but logs nothing if no node can take over', async () => {
    cluster.isolate(1);
    void cluster.replica(1).transferLeadership();
    await cluster.run(ELECTION_MS);
    expect(lines).toEqual([]);
  });
});
