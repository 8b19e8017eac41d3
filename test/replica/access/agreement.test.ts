import { describe, expect, it } from 'vitest';
import { ALL_RIGHTS, type Rights } from '../../../src/replica/rights.ts';
import { Cluster, ELECTION_MS } from '../cluster.ts';

const OLD = ['kept', 'old'];
const NEW = ['kept', 'new'];

async function start(nodes = 3) {
  const files = new Map<number, Rights>();
  const agreed = new Map<number, Rights>();
  const cluster = await Cluster.start({
    nodes,
    accessOf(id) {
      agreed.set(id, ALL_RIGHTS);
      return { rights: files.get(id) ?? OLD, onAgreed: (rights) => agreed.set(id, rights) };
    },
  });
  const push = async (rights: Rights, ...ids: number[]) => {
    for (const id of ids) {
      files.set(id, rights);
      cluster.replica(id).access.setRights(rights);
      await cluster.run(10);
    }
  };
  return { cluster, agreed, push };
}

describe('the agreement on rights', () => {
  it('changes with the files of a majority, and not before, although the leader is stale', async () => {
    const { agreed, push } = await start();
    await push(NEW, 2);
    expect([...agreed.values()]).toEqual([OLD, OLD, OLD]);
    await push(NEW, 3);
    expect([...agreed.values()]).toEqual([NEW, NEW, NEW]);
  });

  it.each([3, 5])('outlasts an updated node of %i, and a restart of all others', async (nodes) => {
    const { cluster, agreed, push } = await start(nodes);
    const updated = cluster.ids.slice(0, (nodes + 1) / 2);
    const stale = cluster.ids.slice(updated.length);
    for (const id of stale) cluster.kill(id);
    await push(NEW, ...updated);
    for (const id of updated) cluster.kill(id);
    const present = [...updated.slice(-1), ...stale];
    for (const id of present) await cluster.restart(id);
    await cluster.run(2 * ELECTION_MS);
    expect(present.map((id) => agreed.get(id))).toEqual(present.map(() => NEW));
  });

  it('outlasts two updated nodes that are down in turn', async () => {
    const { cluster, agreed, push } = await start();
    await push(NEW, 1, 2);
    cluster.kill(1);
    await cluster.run(4 * ELECTION_MS);
    cluster.kill(2);
    await cluster.restart(1);
    await cluster.run(4 * ELECTION_MS);
    expect([agreed.get(1), agreed.get(3)]).toEqual([NEW, NEW]);
  });

  it('does not let a node decide that was down during a later change', async () => {
    const { cluster, agreed, push } = await start();
    cluster.kill(1);
    await cluster.run(4 * ELECTION_MS);
    await push(NEW, 2, 3);
    cluster.kill(2);
    await cluster.restart(1);
    await cluster.run(4 * ELECTION_MS);
    expect([agreed.get(1), agreed.get(3)]).toEqual([NEW, NEW]);
  });

  it('outlasts the removal of an updated node, after which a stale one is half of the voters', async () => {
    const { cluster, agreed, push } = await start();
    await push(NEW, 1, 2);
    cluster.kill(2);
    const removal = cluster.replica(1).changeMembers({ op: 'remove', id: 2 });
    await cluster.run(2 * ELECTION_MS);
    await removal;
    expect(cluster.replica(1).status().voters).toEqual([1, 3]);
    expect([agreed.get(1), agreed.get(3)]).toEqual([NEW, NEW]);
  });

  it('needs no login while one node has passwords and a second restarts to get them', async () => {
    const { cluster, agreed, push } = await start();
    await push(ALL_RIGHTS, 1, 2, 3);
    await push(NEW, 1);
    cluster.kill(2);
    await cluster.run(ELECTION_MS);
    await push(NEW, 1);
    expect(agreed.get(3)).toEqual(ALL_RIGHTS);
    await push(NEW, 3);
    expect(agreed.get(3)).toEqual(NEW);
  });

  it('is dropped only by a node that reloads its files without a leader, until it has one again', async () => {
    const { cluster, agreed, push } = await start();
    await push(NEW, 1, 2);
    cluster.isolate(3);
    await cluster.run(2 * ELECTION_MS);
    expect(agreed.get(3)).toEqual(NEW);
    await push(['operator'], 3);
    expect(agreed.get(3)).toEqual(ALL_RIGHTS);
    cluster.rejoin(3);
    await cluster.run(ELECTION_MS);
    expect(agreed.get(3)).toEqual(NEW);
  });
});

describe('the contact with the leader', () => {
  it('needs a read after a start and after the loss of the leader, but not while idle', async () => {
    const { cluster } = await start();
    const { access } = cluster.replica(3);
    const outcomes: string[] = [];
    const confirm = async (waitMs: number) => {
      access.confirm({ onReadReady: () => outcomes.push('ready'), onReadFailed: (failure) => outcomes.push(failure) });
      await cluster.run(waitMs);
    };
    expect(access.isConfirmed()).toBe(false);
    await confirm(10 * ELECTION_MS);
    expect(access.isConfirmed()).toBe(true);
    cluster.isolate(3);
    await cluster.run(10);
    expect(access.isConfirmed()).toBe(false);
    await confirm(10 * ELECTION_MS);
    expect({ outcomes, isConfirmed: access.isConfirmed() }).toEqual({
      outcomes: ['ready', 'timeout'],
      isConfirmed: false,
    });
  });
});
