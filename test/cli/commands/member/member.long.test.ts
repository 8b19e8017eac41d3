import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { createMembersClient } from '../../../../src/cli/admin/members-client.ts';
import {
  memberAddCommand,
  memberListCommand,
  memberPromoteCommand,
  memberRemoveCommand,
  memberReplaceCommand,
  memberUpdateCommand,
} from '../../../../src/cli/commands/member/member.ts';
import { upgradeFinishCommand } from '../../../../src/cli/commands/upgrade.ts';
import { UsageError } from '../../../../src/cli/terminal/output.ts';
import { loadConfig } from '../../../../src/config/load.ts';
import type { MembersBody } from '../../../../src/server/admin/members.ts';
import { type AdminAnswer, createFakeNode, type FakeAdmin, membersBody, memberView } from '../fake-admin.ts';

let folder: string;
let config: string;
let output: string;
let admins: FakeAdmin[];

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-member-'));
  config = join(folder, 'cluster.json');
  output = '';
  admins = [];
  vi.spyOn(process.stdout, 'write').mockImplementation((text) => {
    output += String(text);
    return true;
  });
  vi.spyOn(process.stderr, 'write').mockImplementation(() => true);
  skipPauses();
});
afterEach(async () => {
  vi.restoreAllMocks();
  rmSync(folder, { recursive: true });
  await Promise.all(admins.map((admin) => admin.close()));
});

/** Makes the pauses between requests advance the clock instead of taking real time. */
function skipPauses(): void {
  const readClock = performance.now.bind(performance);
  let skippedMs = 0;
  vi.spyOn(performance, 'now').mockImplementation(() => readClock() + skippedMs);
  const skip = (callback: () => void, ms = 0) => {
    skippedMs += ms;
    setImmediate(callback);
  };
  vi.spyOn(globalThis, 'setTimeout').mockImplementation(skip as unknown as typeof setTimeout);
}

/** Writes a configuration whose nodes 1, 2, … use these handlers. Node 9 is listed but not running. */
async function cluster(...answers: ((asked: string | object) => AdminAnswer)[]): Promise<FakeAdmin[]> {
  admins = await Promise.all(answers.map(createFakeNode));
  const nodes = admins.map(({ port }, i) => ({
    id: i + 1,
    host: '127.0.0.1',
    clientPort: 1001 + i,
    peerPort: 2001 + i,
    adminPort: port,
  }));
  const newcomer = { id: 9, host: '127.0.0.9', clientPort: 9, peerPort: 109, adminPort: 209 };
  writeFileSync(config, JSON.stringify({ cluster: 'demo', nodes: [...nodes, newcomer] }));
  return admins;
}

const portOf = (index: number) => admins[index]?.port ?? 0;

function client(patienceMs: number) {
  const { config: loaded } = loadConfig({ file: config, environment: {} });
  return createMembersClient({ cluster: 'demo', tls: null, login: null }, loaded, loaded.nodes, patienceMs);
}

const OK: AdminAnswer = { status: 200, body: { committed: true } };
const refusal = (error: string): AdminAnswer => ({
  status: 409,
  body: { error, code: 'MEMBER_CHANGE_REFUSED', remedy: 'Wait.' },
});
/** A non-leader's redirect to node `id`, including the leader's address if known. */
const redirect = (id: number, adminPort: number | null = null, cluster = 'demo', more = {}): AdminAnswer => ({
  status: adminPort === null ? 503 : 307,
  body: {
    ...{ error: `not the leader; node ${id} is`, code: 'NOT_LEADER', remedy: '', cluster, nodeId: 99 },
    leader: { id, address: adminPort === null ? null : { host: '127.0.0.1', adminPort }, ...more },
  },
});
const LEADERLESS: AdminAnswer = { status: 503, body: { error: 'no leader', code: '', remedy: '' } };

/** Responds to each GET with the next view (repeating the last), and to each change with `OK` or the given response. */
function serves(views: readonly (MembersBody | AdminAnswer)[], changed: readonly AdminAnswer[] = [OK]) {
  let gets = 0;
  let posts = 0;
  return (asked: string | object): AdminAnswer => {
    if (typeof asked === 'object') return changed[Math.min(posts++, changed.length - 1)] ?? OK;
    const view = views[Math.min(gets++, views.length - 1)];
    if (view === undefined) return LEADERLESS;
    return 'members' in view ? { status: 200, body: view } : view;
  };
}

const three = [memberView(1), memberView(2), memberView(3)];
const options = (changes: object = {}) => ({ config, json: false, wait: true, learner: false, ...changes });
const learner9 = (matchIndex: number, changes: object = {}) =>
  memberView(9, { role: 'learner', joins: true, matchIndex, address: address9, ...changes });
const address9 = { host: '127.0.0.9', clientPort: 9, peerPort: 109, adminPort: 209 };

describe('raftkv member list', () => {
  it('shows the members as the leader sees them', async () => {
    const learner = memberView(4, { role: 'learner', state: 'snapshot', joins: true, replaces: 2, matchIndex: 0 });
    const gone = memberView(3, { state: 'unreachable', hasRights: false, matchIndex: 40 });
    const back = memberView(2, { hasRights: false });
    await cluster(serves([membersBody([memberView(1), back, gone, learner])]));
    await memberListCommand(options());
    expect(output).toBe(
      [
        'node  clients      peers  admin  role     log         state',
        '1     127.0.0.1:1  101    201    leader   100 of 100  leads',
        '2     127.0.0.1:2  102    202    voter    100 of 100  follows, recovering, without a vote',
        '3     127.0.0.1:3  103    203    voter    40 of 100   unreachable',
        '4     127.0.0.1:4  104    204    learner  0 of 100    receives a snapshot, will replace node 2',
        '',
        'Cluster demo has the voters 1, 2, 3 and survives 1 failure.',
        'Cluster id: 0123456789abcdef0123456789abcdef.',
        '',
      ].join('\n'),
    );
  });

  it('prints JSON with --json', async () => {
    const view = membersBody(three);
    await cluster(serves([view]));
    await memberListCommand(options({ json: true }));
    expect(JSON.parse(output)).toEqual(view);
  });

  it('tries the next node if one is down, has no leader, or belongs to a different cluster', async () => {
    const foreign = membersBody(three, { cluster: 'other' });
    await cluster(
      serves([foreign]),
      serves([LEADERLESS]),
      () => ({ status: 404, body: '<html>' }),
      serves([membersBody(three)]),
    );
    await memberListCommand(options());
    expect(output).toContain('has the voters 1, 2, 3');
  });

  it('contacts only the selected node, and reports why it does not respond', async () => {
    await cluster(serves([membersBody(three)]));
    await expect(memberListCommand(options({ node: 9 }))).rejects.toMatchObject({
      code: 'PEER_UNREACHABLE',
      message: expect.stringMatching(/node 9 \(127\.0\.0\.9:209\): connection refused/),
    });
    await expect(memberListCommand(options({ node: 7 }))).rejects.toThrow(UsageError);
  });

  it('waits for an election', async () => {
    await cluster(serves([LEADERLESS, LEADERLESS, membersBody(three)]));
    await memberListCommand(options());
    expect(output).toContain('has the voters 1, 2, 3');
  });
});

describe('leader discovery', () => {
  it('follows a redirect, and tries the leader first from then on', async () => {
    const views = [membersBody(three), membersBody([...three, memberView(9)])];
    const [first, second, third] = await cluster(() => redirect(3), serves(views), serves(views));
    await memberAddCommand(9, options());
    expect(output).toContain('Node 9 is a voter.');
    expect([first, second, third].map((admin) => [admin?.asked(), admin?.posted.length])).toEqual([
      [2, 0],
      [0, 0],
      [3, 1],
    ]);
  });

  it('uses the address in the redirect only if the configuration does not list the leader', async () => {
    const [, , unlisted] = await cluster(
      () => redirect(2, portOf(2)),
      () => redirect(7, portOf(2)),
      serves([membersBody(three)]),
    );
    await memberListCommand(options({ node: 1 }));
    expect([output, unlisted?.asked()]).toEqual([expect.stringContaining('has the voters 1, 2, 3'), 1]);
    output = '';
    await Promise.all(admins.splice(0).map((admin) => admin.close()));
    const [, elsewhere, listed] = await cluster(
      () => redirect(3, portOf(1)),
      serves([membersBody(three)]),
      serves([membersBody(three)]),
    );
    await memberListCommand(options({ node: 1 }));
    expect([elsewhere?.asked(), listed?.asked()]).toEqual([0, 1]);
  });

  it('uses the address from the log if both configuration files are outdated', async () => {
    const [, moved] = await cluster(
      () => redirect(9, 209, 'demo', { loggedAddress: { host: '127.0.0.1', adminPort: portOf(1) } }),
      serves([membersBody(three)]),
    );
    await memberListCommand(options({ node: 1 }));
    expect(moved?.asked()).toBe(1);
  });

  it('does not follow a redirect from a different cluster', async () => {
    const [, second] = await cluster(() => redirect(2, portOf(1), 'other'), serves([membersBody(three)]));
    await expect(memberListCommand(options({ node: 1 }))).rejects.toMatchObject({
      message: expect.stringContaining('the server is node 99 of cluster other'),
    });
    expect(second?.asked()).toBe(0);
  });

  it('handles a leader change during the search', async () => {
    let leader = 2;
    const [, second, third] = await cluster(
      () => redirect(leader),
      () => {
        leader = 3;
        return redirect(3);
      },
      serves([membersBody(three), membersBody([...three, memberView(9)])]),
    );
    await memberAddCommand(9, options());
    expect([second?.posted.length, third?.posted.length]).toEqual([0, 1]);
  });

  it('ends the pass if two nodes redirect to each other, and retries shortly afterward', async () => {
    let passes = 0;
    const [first, second] = await cluster(
      () => redirect(2),
      () => (++passes === 1 ? redirect(1) : { status: 200, body: membersBody(three) }),
    );
    await memberListCommand(options());
    expect(output).toContain('has the voters 1, 2, 3');
    expect([first?.asked(), second?.asked()]).toEqual([2, 2]);
  });

  it('keeps retrying after the leader dies, and lists every node tried in the error', async () => {
    const [first] = await cluster(() => redirect(9));
    await expect(client(0).view()).rejects.toMatchObject({
      code: 'QUORUM_LOST',
      message: expect.stringMatching(
        /node 1 .*: not the leader; node 9 is\n.*node 9 \(127\.0\.0\.9:209\): connection refused/,
      ),
    });
    expect(first?.asked()).toBe(1);
  });

  it('tries a limited number of nodes', async () => {
    let next = 100;
    const [first] = await cluster(() => redirect(next++, portOf(0)));
    await expect(client(0).view()).rejects.toMatchObject({ code: 'QUORUM_LOST' });
    expect(first?.asked()).toBe(32);
  });

  it('recognizes its removal while the next leader is still completing it', async () => {
    const leaving = membersBody([...three, memberView(9, { role: 'leaving' })], { changing: true });
    await cluster(serves([leaving, membersBody(three)], [LEADERLESS, refusal('a change is still in progress')]));
    await expect(client(10_000).change({ op: 'remove', id: 9 })).resolves.toBeUndefined();
  });

  it('still waits for an election after a request that took longer than that wait', async () => {
    const answer = serves([LEADERLESS, membersBody(three)]);
    await cluster((asked) => {
      // This advances the clock.
      setTimeout(() => {}, 60_000);
      return answer(asked);
    });
    expect((await client(10_000).view()).members).toHaveLength(3);
  });

  it('applies a change only once if its response was lost', async () => {
    const [, second] = await cluster(
      () => redirect(2),
      serves([membersBody([...three, learner9(0)])], [LEADERLESS, refusal('it is there')]),
    );
    await client(1_000).change({ op: 'add', id: 9, address: address9, joins: true, replaces: 0 });
    expect(second?.posted).toHaveLength(2);
  });
});

describe('raftkv member add', () => {
  it('suggests starting a node that has not connected after a few seconds', async () => {
    await cluster(
      serves([
        membersBody(three),
        ...Array.from({ length: 14 }, () =>
          membersBody([...three, learner9(0, { state: 'unreachable' })], { changing: true }),
        ),
        membersBody([...three, memberView(9)]),
      ]),
    );
    await memberAddCommand(9, options());
    expect(output).toContain('waiting for node 9: if it is not running, start it with `raftkv node --id 9 --join`');
  });

  it('uses the configured address, and shows the progress from learner to voter', async () => {
    const [admin] = await cluster(
      serves([
        membersBody(three),
        membersBody([...three, learner9(0, { state: 'unreachable' })], { changing: true }),
        membersBody([...three, learner9(0, { state: 'snapshot' })]),
        membersBody([...three, learner9(60)]),
        membersBody([...three, memberView(9)], { changing: true }),
        membersBody([...three, memberView(9)]),
      ]),
    );
    await memberAddCommand(9, options());
    expect(admin?.posted).toEqual([{ op: 'add', id: 9, address: address9, joins: true, replaces: 0 }]);
    expect(output).toBe(
      [
        'waiting for node 9 to connect',
        'node 9 is receiving a snapshot',
        'node 9 is receiving the log: entry 60 of 100',
        'node 9 has caught up and is being promoted to voter',
        'Node 9 is a voter. Cluster demo has the voters 1, 2, 3, 9 and survives 1 failure.',
        '',
      ].join('\n'),
    );
  });

  it('explains on Ctrl-C that the node will still be added, and how to cancel', async () => {
    const waiting = membersBody([...three, learner9(0, { state: 'unreachable' })]);
    const added = membersBody([...three, memberView(9)]);
    const kill = vi.spyOn(process, 'kill').mockReturnValue(true);
    vi.spyOn(process, 'exit').mockReturnValue(undefined as never);
    const answer = serves([membersBody(three), waiting, waiting, added]);
    let views = 0;
    await cluster((asked) => {
      if (asked === '/members' && ++views === 3) process.emit('SIGINT', 'SIGINT');
      return answer(asked);
    });
    await memberAddCommand(9, options());
    expect(kill).toHaveBeenCalledExactlyOnceWith(process.pid, 'SIGINT');
    expect(process.stderr.write).toHaveBeenCalledExactlyOnceWith(
      expect.stringMatching(/continues without this command.* To cancel it: `raftkv member remove 9`\.\n$/),
    );
  });

  it('prefers flags over the configuration, and requires a complete address', async () => {
    const [admin] = await cluster(serves([membersBody(three), membersBody([...three, memberView(5)])]));
    const flags = { host: 'h5', clientPort: 1, peerPort: 2, adminPort: 3 };
    await memberAddCommand(5, options(flags));
    expect(admin?.posted).toEqual([{ op: 'add', id: 5, address: flags, joins: true, replaces: 0 }]);
    expect(output).toContain('Add node 5 to cluster.json');
    await expect(memberAddCommand(5, options({ ...flags, peerPort: undefined }))).rejects.toThrow(/peerPort: /);
    await expect(memberAddCommand(5, options())).rejects.toThrow(UsageError);
    expect(admin?.posted).toHaveLength(1);
  });

  it('with --learner, finishes once the learner has caught up to the initial last index', async () => {
    const slow = (matchIndex: number, lastIndex: number) =>
      membersBody([...three, learner9(matchIndex, { joins: false })], { lastIndex });
    const [admin] = await cluster(serves([membersBody(three), slow(0, 100), slow(60, 150), slow(100, 200)]));
    await memberAddCommand(9, options({ learner: true }));
    expect(admin?.posted).toMatchObject([{ joins: false }]);
    expect(output).toMatch(/Node 9 is a learner and has caught up\./);
  });

  it('with --no-wait, returns once the change is committed', async () => {
    await cluster(serves([membersBody(three), membersBody([...three, learner9(0)], { changing: true })]));
    await memberAddCommand(9, options({ wait: false }));
    expect(output).toBe(
      'Node 9 is receiving the log: entry 0 of 100. ' +
        'Cluster demo has the voters 1, 2, 3 and survives 1 failure. A change is in progress.\n' +
        '`raftkv member list` shows its progress.\n',
    );
  });

  it('resumes waiting if the change is already in progress', async () => {
    const [admin] = await cluster(
      serves([membersBody([...three, learner9(5)]), membersBody([...three, memberView(9)])]),
    );
    await memberAddCommand(9, options());
    expect(admin?.posted).toEqual([]);
    expect(output).toContain('Node 9 is a voter.');
  });

  it('reports the reason for a rejection without trying another node', async () => {
    const [, second] = await cluster(
      serves([membersBody(three)], [refusal('a change of members is running (CHANGE_RUNNING)')]),
      serves([membersBody(three)]),
    );
    await expect(memberAddCommand(9, options())).rejects.toMatchObject({
      code: 'MEMBER_CHANGE_REFUSED',
      message: 'a change of members is running (CHANGE_RUNNING)',
      remedy: 'Wait.',
    });
    expect(second?.posted).toEqual([]);
  });

  it('recognizes its own change if the response to the first attempt was lost', async () => {
    const [first, second] = await cluster(
      serves([membersBody(three), LEADERLESS], [LEADERLESS]),
      serves([membersBody([...three, learner9(0)]), membersBody([...three, memberView(9)])], [refusal('it is there')]),
    );
    await memberAddCommand(9, options());
    expect([first?.posted.length, second?.posted.length]).toEqual([1, 1]);
    expect(output).toContain('Node 9 is a voter.');
  });

  it('fails if the learner is removed meanwhile, but tolerates a stale view from an old leader', {
    tags: 'long',
  }, async () => {
    await cluster(serves([membersBody(three), membersBody([...three, learner9(0)]), membersBody(three)]));
    await expect(memberAddCommand(9, options())).rejects.toMatchObject({ code: 'MEMBER_CHANGE_REFUSED' });
    output = '';
    await Promise.all(admins.splice(0).map((admin) => admin.close()));
    await cluster(serves([membersBody(three), membersBody(three), membersBody([...three, memberView(9)])]));
    await memberAddCommand(9, options());
    expect(output).toContain('Node 9 is a voter.');
  });

  it('prints only the result with --json', async () => {
    const last = membersBody([...three, memberView(9)]);
    await cluster(serves([membersBody(three), membersBody([...three, learner9(0)]), last]));
    await memberAddCommand(9, options({ json: true }));
    expect(JSON.parse(output)).toEqual(last);
  });
});

describe('raftkv member replace', () => {
  it('finishes when the new node is a voter and the old one is removed', async () => {
    const [one, two] = [memberView(1), memberView(2)];
    const [admin] = await cluster(
      serves([
        membersBody([one, two, memberView(3, { state: 'unreachable' })]),
        membersBody([one, two, memberView(3), learner9(10, { replaces: 3 })]),
        membersBody([one, two, memberView(3, { role: 'leaving' }), memberView(9)], { changing: true }),
        membersBody([one, two, memberView(9)]),
      ]),
    );
    await memberReplaceCommand(3, 9, options());
    expect(admin?.posted).toEqual([{ op: 'add', id: 9, address: address9, joins: true, replaces: 3 }]);
    expect(output).toBe(
      [
        'node 9 is receiving the log: entry 10 of 100',
        'node 9 has caught up; promoting it and removing node 3',
        'Node 9 is a voter and replaced node 3. Cluster demo has the voters 1, 2, 9 and survives 1 failure.',
        'The process of node 3 exits automatically; its data directory can be deleted.',
        "Update your applications' node lists: a client that starts knows only the addresses in its list.",
        '',
      ].join('\n'),
    );
  });

  it('fails if the old node was never a member, as with swapped ids', async () => {
    const [admin] = await cluster(serves([membersBody([...three, memberView(9, { address: address9 })])]));
    await expect(memberReplaceCommand(4, 9, options())).rejects.toMatchObject({
      code: 'MEMBER_CHANGE_REFUSED',
      message: expect.stringContaining('nothing was changed'),
      remedy: expect.stringContaining('member replace 9 4'),
    });
    expect({ posted: admin?.posted, output }).toEqual({ posted: [], output: '' });
  });

  it('succeeds if it is repeated, and says that nothing was changed', async () => {
    const view = membersBody([...three, memberView(9, { address: address9 })]);
    await cluster(serves([{ ...view, configuration: { ...view.configuration, removed: [4] } }]));
    await memberReplaceCommand(4, 9, options());
    expect(output).toContain('Nothing was changed: node 9 is already a voter, and node 4 has already been removed.');
    expect(output).toContain("Update your applications'");
    expect(output).not.toContain('deleted');
  });

  it('advises keeping the old node if it does not wait for the change', async () => {
    await cluster(serves([membersBody(three), membersBody([...three, learner9(0, { replaces: 3 })])]));
    await memberReplaceCommand(3, 9, options({ wait: false }));
    expect(output).toContain('Keep node 3 and its data');
    expect(output).not.toContain('deleted');
  });

  it('rejects replacing a node with itself', async () => {
    const [admin] = await cluster(serves([membersBody(three)]));
    await expect(memberReplaceCommand(3, 3, options())).rejects.toThrow(UsageError);
    expect(admin?.posted).toEqual([]);
  });
});

describe('raftkv member remove and promote', () => {
  it('waits until the node is removed, polling the others if it was the one contacted', async () => {
    let removed = false;
    await cluster(
      (asked) => {
        if (removed) return LEADERLESS;
        removed = typeof asked === 'object';
        return removed ? OK : { status: 200, body: membersBody(three) };
      },
      serves([membersBody([memberView(2), memberView(3)], { leader: 2 })]),
    );
    await memberRemoveCommand(1, options({ node: 1 }));
    expect(output).toContain('Node 1 is no longer a member. Cluster demo has the voters 2, 3 and survives no failure.');
    expect(output).toContain('Remove it from cluster.json');
  });

  it('promotes a learner', async () => {
    const before = membersBody([...three, learner9(100, { joins: false })]);
    const [admin] = await cluster(serves([before, membersBody([...three, memberView(9)])]));
    await memberPromoteCommand(9, options());
    expect(admin?.posted).toEqual([{ op: 'promote', id: 9 }]);
    expect(output).toContain('Node 9 is a voter.');
  });
});

describe('raftkv member update', () => {
  const at = (id: number, changes: object) =>
    memberView(id, { address: { ...memberView(id).address, ...changes } as never });
  const moved = { host: '10.0.0.9', clientPort: 2, peerPort: 102, adminPort: 202 };

  it('replaces the given address fields, and prints the next steps', async () => {
    const views = [membersBody(three), membersBody(three), membersBody([three[0], at(2, moved), three[2]] as never)];
    const [leader] = await cluster(serves(views));
    await memberUpdateCommand(2, options({ host: '10.0.0.9' }));
    expect(leader?.posted).toEqual([{ op: 'update', id: 2, address: moved }]);
    expect(output).toContain('Node 2 now has the peer address 10.0.0.9:102.');
    expect(output).toContain('Change the address of node 2 in every cluster.json');
  });

  it('without flags, uses the configured address, and does nothing if it is unchanged', async () => {
    const [leader] = await cluster(serves([membersBody([...three, memberView(9, { address: address9 })])]));
    await memberUpdateCommand(9, options());
    expect(leader?.posted).toEqual([]);
    expect(output).toContain('Node 9 now has the peer address 127.0.0.9:109.');
  });

  it('is not implied by `member add` with a new address, which the cluster rejects', async () => {
    const [leader] = await cluster(
      serves([membersBody([...three, memberView(9)])], [refusal('node 9 is already a voter')]),
    );
    await expect(memberAddCommand(9, options())).rejects.toThrow('node 9 is already a voter');
    expect(leader?.posted).toHaveLength(1);
  });
});

describe('raftkv upgrade finish', () => {
  const finished = (previousLevel: number, level: number): AdminAnswer => ({
    status: 200,
    body: { cluster: 'demo', nodeId: 2, previousLevel, level },
  });

  it('raises the cluster level, and warns that nodes can no longer be downgraded', async () => {
    const asked: (string | object)[] = [];
    const leader = (path: string | object) => {
      asked.push(path);
      return finished(4, 6);
    };
    await cluster(() => redirect(2, portOf(1)), leader);
    await upgradeFinishCommand(options());
    expect(asked).toEqual(['/upgrade']);
    expect(output).toBe('Cluster demo was upgraded from level 4 to level 6. Its nodes can no longer be downgraded.\n');
    output = '';
    await upgradeFinishCommand(options({ json: true }));
    expect(JSON.parse(output)).toEqual(finished(4, 6).body);
  });

  it('succeeds with a notice if the level is already the highest', async () => {
    await cluster(() => finished(6, 6));
    await upgradeFinishCommand(options());
    expect(output).toBe(
      'There is nothing to finish: cluster demo is at level 6, the highest that its nodes support.\n',
    );
  });

  it.each([
    [
      { status: 409, body: { error: 'node 3 is not connected', code: 'UPGRADE_REFUSED', remedy: 'Start it.' } },
      { message: 'node 3 is not connected', remedy: 'Start it.' },
    ],
    [
      { status: 404, body: { error: 'no /upgrade here', paths: ['/'] } },
      { message: 'the node is too old for this command: no /upgrade here', remedy: expect.stringMatching(/^Upgrade/) },
    ],
  ])('reports why it was rejected', async (answer, reason) => {
    await cluster(() => answer);
    await expect(upgradeFinishCommand(options())).rejects.toMatchObject({ code: 'UPGRADE_REFUSED', ...reason });
  });
});
