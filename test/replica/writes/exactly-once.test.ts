import { describe, expect, it } from 'vitest';
import { Op } from '../../../src/kv/operations/operations.ts';
import { SnapshotLoader } from '../../../src/kv/snapshot.ts';
import type { Core } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import { RaftLog } from '../../../src/raft/state/log.ts';
import { Applier } from '../../../src/replica/applying/applier.ts';
import type { Proposal } from '../../../src/replica/peers/messages.ts';
import { Proposer } from '../../../src/replica/writes/proposer.ts';
import { WritePath } from '../../../src/replica/writes/write-path.ts';
import { seededRandom } from '../../support/random.ts';
import { sampleOf } from '../../support/sweep.ts';
import { commandOf } from '../../support/write-command.ts';
import { coreOf } from '../cores.ts';
import { contextOf, loopOf, machineAtBaseLevel, Request, sendTo } from '../support.ts';

const NODE = 1;
const LEADER = 9;
const PAUSE_MS = 300;

/**
 * A model of a cluster's log across successive leaders, in which only the committed prefix is guaranteed to survive.
 */
class History {
  term = 1;
  commitIndex = 0;
  readonly entries: Buffer[] = [];
  /** The state after the committed entries, and how often each key was written. */
  readonly state = machineAtBaseLevel();
  readonly writes = new Map<string, number>();

  constructor() {
    this.state.observer = {
      onChange: ({ key }) => this.writes.set(key, (this.writes.get(key) ?? 0) + 1),
    };
  }

  /** Appends duplicates too, so that the session table alone must skip them. */
  offer({ term, bytes }: Proposal): void {
    if (term === this.term) this.entries.push(Buffer.from(bytes));
  }

  commit(): void {
    const bytes = this.entries[this.commitIndex];
    if (bytes === undefined) return;
    this.commitIndex++;
    this.state.apply(bytes, ENTRY_HEADER_BYTES, this.commitIndex, null);
  }

  /** Elects a leader that may lack uncommitted entries. */
  elect(kept: number): void {
    this.term++;
    this.entries.length = this.commitIndex + Math.floor(kept * (this.entries.length - this.commitIndex + 1));
  }
}

/** One process of the node, with its proposer and its state machine. */
class Process {
  readonly requests = new Map<string, Request>();
  readonly writes: WritePath;
  readonly proposer: Proposer;
  readonly #core: Core = coreOf(NODE);
  #log = logFrom(0);
  readonly #machine = machineAtBaseLevel();
  readonly #applier: Applier;
  readonly #history: History;
  #nowMs = 0;

  constructor(history: History, incarnation: number, send: (proposal: Proposal) => void) {
    this.#history = history;
    const clock = { wallMs: () => 0, monotonicMs: () => this.#nowMs };
    const transport = {
      send: sendTo((_, message) => {
        if (message.kind === 'proposal') send(message);
        return true;
      }),
    };
    const context = contextOf({ nodeId: NODE, incarnation, stateMachine: this.#machine, clock, transport });
    Object.assign(this.#core, { role: 'follower', leader: LEADER, log: this.#log });
    const loop = loopOf(this.#core);
    this.writes = new WritePath(context, loop);
    this.proposer = new Proposer(context, loop, this.writes.batches, { add() {} });
    this.#applier = new Applier(context, loop, this.proposer, { onCheckpointApplied() {} });
    this.follow();
  }

  /** Connects to the current leader. */
  follow(): void {
    this.#core.term = this.#history.term;
    this.proposer.onPeerConnected(LEADER);
  }

  write(key: string): void {
    const request = new Request();
    this.requests.set(key, request);
    this.writes.propose(commandOf(Op.set, key), request);
    this.writes.closeBatchIfReady(this.#nowMs);
  }

  onIterationEnd(): void {
    this.proposer.sendToLeader(this.#nowMs);
  }

  tick(): void {
    this.#nowMs += PAUSE_MS;
  }

  applyOne(): void {
    const index = this.#machine.appliedIndex + 1;
    const bytes = this.#history.entries[index - 1];
    if (index > this.#history.commitIndex || bytes === undefined) return;
    this.#log.append(sealEntry(Buffer.from(bytes), 'data', 1, index));
    this.#log.commitIndex = index;
    this.#applier.applyCommitted();
  }

  install(): void {
    const { state, commitIndex } = this.#history;
    if (commitIndex <= this.#machine.appliedIndex) return;
    const loader = new SnapshotLoader();
    const iterator = state.beginSnapshot();
    for (let chunk = iterator.next(1 << 16); chunk !== null; chunk = iterator.next(1 << 16)) loader.push(chunk);
    this.#applier.install(loader.finish(commitIndex));
    this.#log = logFrom(commitIndex);
    Object.assign(this.#core, { log: this.#log });
    this.#log.commitIndex = commitIndex;
    this.proposer.onSnapshotInstalled();
  }
}

function logFrom(snapshotIndex: number): RaftLog {
  return new RaftLog({ snapshotIndex, snapshotTerm: 1, cacheBytesMax: 1 << 30 });
}

interface Counts {
  superseded: number;
  overtaken: number;
  stored: number;
}

interface Linked {
  readonly process: Process;
  /** The proposals in flight to the leader, oldest first. */
  readonly link: Proposal[];
}

function linked(history: History, incarnation: number): Linked {
  const link: Proposal[] = [];
  const send = (proposal: Proposal) => link.push({ ...proposal, bytes: Buffer.from(proposal.bytes) });
  return { process: new Process(history, incarnation, send), link };
}

/**
 * Runs two processes of one node that write concurrently, through leaders that lose entries and connections that
 * duplicate and delay messages.
 */
function run(seed: number, counts: Counts): void {
  const random = seededRandom(seed);
  const history = new History();
  const sent: Proposal[] = [];
  const [first, second] = [linked(history, 1), linked(history, 2)];
  let written = 0;
  const step = ({ process, link }: Linked) => {
    const before = process.writes.batches.sessionId;
    const dice = random();
    if (dice < 0.2) process.write(`w${written++}`);
    else if (dice < 0.4) process.onIterationEnd();
    else if (dice < 0.42) process.tick();
    else if (dice < 0.62) deliver(link);
    else if (dice < 0.66) again();
    else if (dice < 0.8) history.commit();
    else if (dice < 0.97) process.applyOne();
    else if (dice < 0.98) process.install();
    else if (dice < 0.99) history.elect(random());
    else process.follow();
    if (before !== null && process.writes.batches.sessionId !== before) counts.superseded++;
  };
  const deliver = (link: Proposal[]) => {
    const proposal = link.shift();
    if (proposal === undefined) return;
    sent.push(proposal);
    history.offer(proposal);
  };
  /** Redelivers an old proposal as if it were from the current term. */
  const again = () => {
    const proposal = sent[Math.floor(random() * sent.length)];
    if (proposal !== undefined) history.offer({ ...proposal, term: history.term });
  };
  for (let i = 0; i < 600; i++) step(random() < 0.6 ? first : second);

  // One process continues alone, and all messages are delivered.
  const { process, link } = first;
  process.follow();
  for (let round = 0; round < 20 && process.writes.batches.length > 0; round++) {
    process.tick();
    for (let turn = 0; turn < 50; turn++) {
      process.onIterationEnd();
      while (link.length > 0) deliver(link);
      while (history.commitIndex < history.entries.length) history.commit();
      for (let i = 0; i < 100; i++) process.applyOne();
    }
  }
  expect(process.writes.batches.length, `seed ${seed}`).toBe(0);
  for (const { process: each } of [first, second]) {
    for (const [key, { outcomes }] of each.requests) {
      const times = history.writes.get(key) ?? 0;
      expect(times, `seed ${seed}, ${key}: ${outcomes}`).toBeLessThanOrEqual(1);
      if (outcomes[0] === 'stored') expect(times, `seed ${seed}, ${key}`).toBe(1);
      if (each === process) expect(outcomes, `seed ${seed}, ${key}`).toHaveLength(1);
      if (outcomes[0] === 'stored') counts.stored++;
      if (outcomes[0] === 'failed: overtaken') counts.overtaken++;
    }
  }
}

describe('writes from two processes running as the same node', () => {
  it('take effect at most once, and exactly once if they were acknowledged', () => {
    const counts: Counts = { superseded: 0, overtaken: 0, stored: 0 };
    for (let seed = 1; seed <= sampleOf(150); seed++) run(seed, counts);
    expect(counts.superseded).toBeGreaterThan(sampleOf(100));
    expect(counts.overtaken).toBeGreaterThan(sampleOf(20));
    expect(counts.stored).toBeGreaterThan(sampleOf(1000));
  });
});
