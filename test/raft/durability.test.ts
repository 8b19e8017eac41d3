import { describe, expect, it } from 'vitest';
import { Raft } from '../../src/raft/raft.ts';
import { sealEntry } from '../../src/raft/state/entry.ts';
import type { Entry, HardState, Message } from '../../src/raft/state/types.ts';
import { createProposal } from '../../src/scenario/cluster-node.ts';
import { SimulatedDisk } from '../../src/scenario/simulated-disk.ts';
import { configurationOfSize } from '../../src/scenario/small-cluster.ts';

/** Starts node 3 of a three-node cluster on `disk`, without any peers. */
function startOn(disk: SimulatedDisk): Raft {
  return new Raft({
    id: 3,
    configurations: [{ index: 0, configuration: configurationOfSize(3) }],
    snapshot: null,
    lifecycle: 'normal',
    directoryId: 0,
    log: disk.recover(1_000_000),
    hardState: disk.hardState,
    electionTimeoutTicks: 10,
    heartbeatIntervalTicks: 3,
    appendBytesMax: 1000,
    flow: { inflightMessagesMax: 8, inflightBytesMax: 10_000 },
    random: () => 0,
  });
}

function receive(raft: Raft, disk: SimulatedDisk, message: Message): readonly Message[] {
  const effects = raft.step({ kind: 'receive', message });
  return [...effects.sendNow, ...disk.submit(effects)];
}

function append(from: number, term: number, entries: readonly Entry[], commitIndex: number): Message {
  return { kind: 'append', from, to: 3, term, prevIndex: 0, prevTerm: 0, commitIndex, entries };
}

const entriesOf = (term: number, ...payloads: readonly string[]) =>
  payloads.map((payload, i) => sealEntry(createProposal(payload), 'data', term, i + 1));

/** Persists all pending writes and notifies the core. */
function persistAll(raft: Raft, disk: SimulatedDisk): void {
  while (disk.persistNext());
  for (const { entries, hardState } of disk.completed.splice(0)) {
    const last = entries.at(-1);
    raft.step({ kind: 'persisted', term: last?.term ?? 0, index: last?.index ?? 0, hardState });
  }
}

describe('after a crash, a node', () => {
  it('does not treat a conflicting entry as committed if only the hard state was persisted', () => {
    const disk = new SimulatedDisk();
    const raft = startOn(disk);
    receive(raft, disk, append(1, 1, entriesOf(1, 'old', 'old'), 0));
    persistAll(raft, disk);
    receive(raft, disk, append(2, 2, entriesOf(2, 'new', 'new'), 2));
    expect(raft.core.log.commitIndex).toBe(2);
    disk.crash(1);
    expect(disk.hardState.term).toBe(2);
    expect(disk.termAt(2)).toBe(1);
    expect(startOn(disk).core.log.commitIndex).toBe(0);
  });

  it('restores the commit index from before the last write', () => {
    const disk = new SimulatedDisk();
    const raft = startOn(disk);
    receive(raft, disk, append(1, 1, entriesOf(1, 'a', 'b'), 1));
    receive(raft, disk, {
      kind: 'heartbeat',
      from: 2,
      to: 3,
      term: 2,
      commitIndex: 0,
      directoryId: 0,
      round: 1,
      clusterFull: false,
    });
    persistAll(raft, disk);
    disk.crash(0);
    expect(startOn(disk).core.log.commitIndex).toBe(1);
  });
});

describe('a restart', () => {
  it('caps the persisted commit index at the end of the log', () => {
    const disk = new SimulatedDisk();
    disk.entries.push(...entriesOf(1, 'a', 'b'));
    disk.hardState = { term: 1, vote: 1, commitIndex: 5 };
    expect(startOn(disk).core).toMatchObject({ term: 1, vote: 1, log: { commitIndex: 2, persistedIndex: 2 } });
  });
});

describe('disk write completions', () => {
  it('do not count for entries that have since been replaced (ra 637)', () => {
    const disk = new SimulatedDisk();
    const raft = startOn(disk);
    receive(raft, disk, append(1, 1, entriesOf(1, 'a', 'b', 'c'), 0));
    receive(raft, disk, append(2, 2, entriesOf(2, 'x', 'y', 'z'), 0));
    const term1: HardState = { term: 1, vote: 0, commitIndex: 0 };
    raft.step({ kind: 'persisted', term: 1, index: 3, hardState: term1 });
    expect(raft.core.log.persistedIndex).toBe(0);
    raft.step({ kind: 'persisted', term: 2, index: 3, hardState: { term: 2, vote: 0, commitIndex: 0 } });
    expect(raft.core.log.persistedIndex).toBe(3);
  });

  it('never move the persisted state backward when reordered (openraft 1960)', () => {
    const disk = new SimulatedDisk();
    const raft = startOn(disk);
    receive(raft, disk, append(1, 1, entriesOf(1, 'a', 'b', 'c'), 0));
    receive(raft, disk, {
      kind: 'heartbeat',
      from: 2,
      to: 3,
      term: 2,
      commitIndex: 0,
      directoryId: 0,
      round: 1,
      clusterFull: false,
    });
    raft.step({ kind: 'persisted', term: 1, index: 3, hardState: { term: 2, vote: 0, commitIndex: 0 } });
    raft.step({ kind: 'persisted', term: 1, index: 1, hardState: { term: 1, vote: 0, commitIndex: 0 } });
    expect(raft.core.log.persistedIndex).toBe(3);
    // If the hard state were still considered pending, every response would wait for the disk.
    const heartbeat: Message = {
      kind: 'heartbeat',
      from: 2,
      to: 3,
      term: 2,
      commitIndex: 0,
      directoryId: 0,
      round: 2,
      clusterFull: false,
    };
    expect(raft.step({ kind: 'receive', message: heartbeat }).sendNow).toHaveLength(1);
  });

  it('must precede acknowledgments', () => {
    const disk = new SimulatedDisk();
    const raft = startOn(disk);
    const sent = receive(raft, disk, append(1, 1, entriesOf(1, 'a'), 0));
    expect(sent).toEqual([]);
    expect(disk.pending[0]?.messages).toMatchObject([{ kind: 'appendReply', success: true, index: 1 }]);
    const again = receive(raft, disk, append(1, 1, entriesOf(1, 'a'), 0));
    expect(again).toEqual([]);
    expect(disk.pending[0]?.messages).toHaveLength(2);
  });

  it('record the commit index every 64 entries, even within one term', () => {
    const raft = startOn(new SimulatedDisk());
    const hints: number[] = [];
    entriesOf(1, ...Array(140).fill('a')).forEach((entry, i) => {
      const message = { ...append(1, 1, [entry], i), prevIndex: i, prevTerm: Math.min(i, 1) } as Message;
      const { hardState } = raft.step({ kind: 'receive', message });
      if (hardState !== null) hints.push(hardState.commitIndex);
    });
    expect(hints).toEqual([0, 64, 128]);
  });
});
