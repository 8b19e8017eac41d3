import { beforeEach, describe, expect, it } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/state/configuration.ts';
import { type Core, emptyEffects } from '../../../src/raft/state/core.ts';
import { ENTRY_HEADER_BYTES, sealEntry } from '../../../src/raft/state/entry.ts';
import { Progress } from '../../../src/raft/state/progress.ts';
import { type ChangeRefusal, type Input, type MemberChange, NO_NODE } from '../../../src/raft/state/types.ts';
import { NotLeaderError } from '../../../src/replica/admin/leader-requests.ts';
import { MemberRequests } from '../../../src/replica/admin/member-requests.ts';
import type { Loop } from '../../../src/replica/node-loop.ts';
import { PendingRequests } from '../../../src/replica/pending-requests.ts';
import { coreOf } from '../cores.ts';
import { contextOf, loopOf, ManualClock, microtasks } from '../support.ts';

const SELF = 2;
const TIMEOUT_MS = 2000;
const REMOVAL: MemberChange = { op: 'remove', id: 3 };

describe('membership requests', () => {
  let clock: ManualClock;
  let core: Core;
  let stepped: Input[];
  let changeRefused: ChangeRefusal | null;
  let loop: Loop;
  let requests: MemberRequests;
  let outcomes: string[];

  beforeEach(() => {
    clock = new ManualClock();
    core = coreOf(SELF);
    stepped = [];
    outcomes = [];
    changeRefused = null;
    const context = contextOf({ clock: clock.forProcess(() => true), timing: { requestTimeoutMs: TIMEOUT_MS } });
    loop = loopOf(core, { step, pendingRequests: new PendingRequests(context.clock) });
    requests = new MemberRequests(context, loop);
  });

  it('report the position of a member that has reconnected and not yet acknowledged anything', () => {
    lead();
    const progress = new Progress(1, core.options.flow, 0);
    progress.matchIndex = 7;
    progress.recordConnect(0);
    core.leading?.progress.set(3, progress);
    expect(requests.view()?.members.find(({ id }) => id === 3)).toMatchObject({ matchIndex: 7 });
  });

  function lead(): void {
    core.leading = { progress: new Map() } as never;
    core.role = 'leader';
    core.leader = SELF;
  }

  async function ask(): Promise<void> {
    requests.change(REMOVAL).then(
      () => outcomes.push('done'),
      (error: Error) => outcomes.push(/\((\w+)\)$/.exec(error.message)?.[1] ?? error.message),
    );
    await microtasks();
  }

  async function told(): Promise<string[]> {
    loop.pendingRequests.pollAll();
    await microtasks();
    return outcomes.splice(0);
  }

  /** A fake core that appends the change to the log or rejects it. */
  function step(input: Input) {
    stepped.push(input);
    if (changeRefused !== null) return { ...emptyEffects(), changeRefused };
    const index = core.log.lastIndex + 1;
    core.configurations.append(index, createVoterConfiguration([1, 2]));
    core.log.append(sealEntry(Buffer.alloc(ENTRY_HEADER_BYTES), 'configuration', core.term, index));
    return emptyEffects();
  }

  it('resolve once the change is committed', async () => {
    lead();
    await ask();
    expect(await told()).toEqual([]);
    core.log.commitIndex = 1;
    expect(await told()).toEqual(['done']);
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('time out exactly once', async () => {
    lead();
    await ask();
    await ask();
    clock.moveTo(clock.nowMs + TIMEOUT_MS - 1);
    expect(await told()).toEqual([]);
    clock.moveTo(clock.nowMs + 1);
    expect(await told()).toEqual(['TIMEOUT', 'TIMEOUT']);
    core.log.commitIndex = 1;
    expect(await told()).toEqual([]);
  });

  it('have an unknown outcome if the leader steps down or is reelected before they commit', async () => {
    lead();
    await ask();
    core.leading = null;
    expect(await told()).toEqual(['NOT_LEADER']);
    lead();
    await ask();
    core.term++;
    expect(await told()).toEqual(['NOT_LEADER']);
  });

  it('resolve if they were committed just before the leader stepped down', async () => {
    lead();
    await ask();
    core.log.commitIndex = 1;
    core.leading = null;
    expect(await told()).toEqual(['done']);
  });

  it('are rejected with the reason that the core gives', async () => {
    lead();
    changeRefused = { code: 'CHANGE_RUNNING', text: 'one runs' };
    await ask();
    expect(await told()).toEqual(['CHANGE_RUNNING']);
  });

  it('are rejected by a non-leader, which names the leader and its address', async () => {
    const address = { host: '10.0.0.1', clientPort: 1, peerPort: 2, adminPort: 3 };
    const details = [{ id: 1, address, directoryId: 0, joins: false, replaces: NO_NODE }];
    core.configurations.append(1, createVoterConfiguration([1, 2, 3], details));
    const refusals: unknown[] = [];
    for (const leader of [1, 3, NO_NODE]) {
      core.leader = leader;
      await requests.change(REMOVAL).catch((error: unknown) => refusals.push(error));
      expect(() => requests.view()).toThrow(NotLeaderError);
    }
    expect(refusals).toEqual([
      expect.objectContaining({ code: 'NOT_LEADER', leader: { id: 1, address } }),
      expect.objectContaining({ code: 'NOT_LEADER', leader: { id: 3, address: null } }),
      expect.objectContaining({ code: 'NOT_LEADER', leader: null }),
    ]);
    expect(stepped).toEqual([]);
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });

  it('are rejected if too many are pending or the node is stopping', async () => {
    lead();
    for (let i = 0; i < 64; i++) await ask();
    expect(await told()).toEqual([]);
    await ask();
    expect(await told()).toEqual(['BUSY']);
    loop.pendingRequests.abortAll();
    expect(await told()).toEqual(Array(64).fill('STOPPING'));
    expect(clock.nextTimerMs()).toBe(Number.POSITIVE_INFINITY);
  });
});
