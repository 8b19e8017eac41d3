import { setTimeout as pause } from 'node:timers/promises';
import { hostAndPort } from '../../../base/addresses.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { capitalize, sortedIds } from '../../../base/format.ts';
import { findNode, toMemberRecord } from '../../../config/load.ts';
import { type Config, nodeSchema } from '../../../config/schema.ts';
import type { MemberChange, NodeAddress } from '../../../raft/state/types.ts';
import type { MemberView } from '../../../replica/replica.ts';
import type { MembersBody } from '../../../server/admin/members.ts';
import { connectMembersClient, type MemberOptions } from '../../admin/members-access.ts';
import { isChangeApplied, type MembersClient } from '../../admin/members-client.ts';
import { formatTable, jsonText, print, printError, UsageError } from '../../terminal/output.ts';
import { createProgressLine, SILENT_PROGRESS_LINE } from '../../terminal/progress-line.ts';
import { beforeInterruption } from '../../terminal/signals.ts';
import { memberChangePhaseOf } from './progress.ts';

/**
 * `raftkv member`: lists and changes the membership of a running cluster. A change is sent to the leader, and once it
 * is committed, the command polls until the leader has completed the remaining steps.
 */

export interface ChangeOptions extends MemberOptions {
  /** Wait until the leader has completed the change: catching up, promotion, removal. */
  readonly wait: boolean;
}

/** Flags that override the node's configured address. */
export interface AddressOptions {
  readonly host?: string;
  readonly clientPort?: number;
  readonly peerPort?: number;
  readonly adminPort?: number;
}

export interface AddOptions extends ChangeOptions, AddressOptions {
  /** Add the node as a learner, which replicates the data but does not vote until an operator promotes it. */
  readonly learner: boolean;
}

/** Polling interval while waiting for a change. Short enough for the progress line to look live. */
const POLL_INTERVAL_MS = 300;
/** How long a deposed leader may keep reporting an outdated membership: a few election timeouts. */
const STALE_MS_MAX = 2_000;
/** A running node that was refused as a non-member retries within a second, so it is not told to start until later. */
const CONNECT_MS_MAX = 3_000;
const UPDATE_APPLICATIONS =
  "Update your applications' node lists: a client that starts knows only the addresses in its list.";

export async function memberListCommand(options: MemberOptions): Promise<void> {
  const { client, config } = await connectMembersClient(options);
  const view = await client.view();
  const text = `${describeMembers(view)}\n\n${describeFaultTolerance(config, view)}\nCluster id: ${view.configuration.clusterId}.\n`;
  print(options.json ? jsonText(view) : text);
}

export async function memberAddCommand(id: number, options: AddOptions): Promise<void> {
  const connection = await connectMembersClient(options);
  const address = resolveNodeAddress(connection.config, id, options);
  const change: MemberChange = { op: 'add', id, address, joins: !options.learner, replaces: 0 };
  await applyChange(connection, change, options);
}

export async function memberReplaceCommand(
  oldId: number,
  id: number,
  options: ChangeOptions & AddressOptions,
): Promise<void> {
  if (oldId === id) {
    throw new UsageError(
      `node ${id} cannot replace itself; to replace its disk, see docs/guides/troubleshooting.md, "A disk was lost or corrupted"`,
    );
  }
  const connection = await connectMembersClient(options);
  const address = resolveNodeAddress(connection.config, id, options);
  const change: MemberChange = { op: 'add', id, address, joins: true, replaces: oldId };
  await applyChange(connection, change, options);
}

export async function memberRemoveCommand(id: number, options: ChangeOptions): Promise<void> {
  await applyChange(await connectMembersClient(options), { op: 'remove', id }, options);
}

export async function memberPromoteCommand(id: number, options: ChangeOptions): Promise<void> {
  await applyChange(await connectMembersClient(options), { op: 'promote', id }, options);
}

/**
 * Without address flags, the new address comes from the configuration file. Otherwise each flag overrides one field of
 * the address that the cluster currently has.
 */
export async function memberUpdateCommand(id: number, options: ChangeOptions & AddressOptions): Promise<void> {
  const connection = await connectMembersClient(options);
  const hasFlags = ADDRESS_FLAGS.some((flag) => options[flag] !== undefined);
  const known = hasFlags ? (await connection.client.view()).members.find((member) => member.id === id)?.address : null;
  const address = resolveNodeAddress(connection.config, id, { ...known, ...options });
  await applyChange(connection, { op: 'update', id, address }, options);
}

const ADDRESS_FLAGS = ['host', 'clientPort', 'peerPort', 'adminPort'] as const;

type MembersAccess = Awaited<ReturnType<typeof connectMembersClient>>;

/** Builds a node's address from the flags, falling back to the configuration for each missing field. */
function resolveNodeAddress(config: Config, id: number, flags: AddressOptions): NodeAddress {
  const listed: AddressOptions = findNode(config, id) ?? {};
  const address = Object.fromEntries(ADDRESS_FLAGS.map((flag) => [flag, flags[flag] ?? listed[flag]]));
  const parsed = nodeSchema.safeParse({ id, ...address });
  if (parsed.success) return toMemberRecord(parsed.data).address;
  const problems = parsed.error.issues.map(({ path, message }) => `  ${path.join('.')}: ${message}`);
  throw new UsageError(
    `node ${id} needs an address: list it in the configuration, or pass --host, --client-port, --peer-port and ` +
      `--admin-port\n${problems.join('\n')}`,
  );
}

/** Submits the change unless it is already in progress, waits for it if requested, and prints the result. */
async function applyChange(
  { client, watcher, config }: MembersAccess,
  change: MemberChange,
  options: ChangeOptions,
): Promise<void> {
  const before = await client.view();
  // Rerunning an interrupted command resumes waiting instead of submitting the change again.
  const isInProgress = (change.op === 'add' || change.op === 'update') && isChangeApplied(before, change);
  if (!isInProgress) await client.change(change);
  else if (change.op === 'add' && change.replaces !== 0 && memberChangePhaseOf(before, change, 0).name === 'done')
    return reportNothingToReplace(config, before, change, options);
  const after = await watcher.view();
  const { wait, json } = options;
  const view = wait ? await waitForChange(watcher, change, after, json) : after;
  if (json) {
    print(jsonText(view));
    return;
  }
  const text = memberChangePhaseOf(view, change, after.lastIndex).text;
  print(`${capitalize(text)}. ${describeFaultTolerance(config, view)}\n${nextSteps(config, change, options)}`);
}

/**
 * The new node is a voter, and the old one is not a member. Either the command is being repeated, or the ids are wrong.
 * @throws RaftkvError MEMBER_CHANGE_REFUSED
 */
function reportNothingToReplace(
  config: Config,
  view: MembersBody,
  { id, replaces }: MemberChange & { readonly op: 'add' },
  { json }: ChangeOptions,
): void {
  const outcome = `nothing was changed: node ${id} is already a voter, and node ${replaces}`;
  if (!view.configuration.removed.includes(replaces)) {
    const remedy = `The old node comes first. If you swapped the ids, run \`raftkv member replace ${id} ${replaces}\`.`;
    throw new RaftkvError('MEMBER_CHANGE_REFUSED', `${outcome} is not a member`, remedy);
  }
  const text = `${capitalize(outcome)} has already been removed.`;
  if (json) printError(text);
  const listed = findNode(config, replaces) === undefined ? '' : `Remove node ${replaces} from cluster.json.\n`;
  print(json ? jsonText(view) : `${text} ${describeFaultTolerance(config, view)}\n${listed}${UPDATE_APPLICATIONS}\n`);
}

/** Returns the advice to print if the command exits before the change is complete. */
function adviceForUnfinishedChange({ op, id }: MemberChange): string {
  const progress = 'The change continues without this command: `raftkv member list` shows its progress.';
  return op === 'add' ? `${progress} To cancel it: \`raftkv member remove ${id}\`.` : progress;
}

/**
 * Polls until the change completes, and returns the final membership.
 * @throws RaftkvError MEMBER_CHANGE_REFUSED if the change can no longer complete
 */
async function waitForChange(
  client: MembersClient,
  change: MemberChange,
  first: MembersBody,
  json: boolean,
): Promise<MembersBody> {
  const remedy = adviceForUnfinishedChange(change);
  const progress = json ? SILENT_PROGRESS_LINE : createProgressLine(process.stdout);
  const unwatch = beforeInterruption(() => {
    progress.end();
    printError(remedy);
  });
  try {
    const connectedByMs = performance.now() + CONNECT_MS_MAX;
    let undoneSinceMs = Number.POSITIVE_INFINITY;
    for (let view = first; ; view = await client.view()) {
      const phase = memberChangePhaseOf(view, change, first.lastIndex);
      if (phase.name === 'done') return view;
      if (phase.name !== 'undone') {
        undoneSinceMs = Number.POSITIVE_INFINITY;
        if (phase.name === 'unreachable' && performance.now() < connectedByMs)
          progress.show('connecting', `waiting for node ${change.id} to connect`);
        else progress.show(phase.name, phase.text, phase.name === 'unreachable');
      } else {
        undoneSinceMs = Math.min(undoneSinceMs, performance.now());
        if (performance.now() - undoneSinceMs >= STALE_MS_MAX) {
          throw new RaftkvError('MEMBER_CHANGE_REFUSED', phase.text);
        }
      }
      await pause(POLL_INTERVAL_MS);
    }
  } catch (error) {
    if (!(error instanceof RaftkvError) || error.code === 'MEMBER_CHANGE_REFUSED') throw error;
    throw new RaftkvError(error.code, error.message, remedy, error);
  } finally {
    unwatch();
    progress.end();
  }
}

const TABLE_HEADER = ['node', 'clients', 'peers', 'admin', 'role', 'log', 'state'];

function describeMembers({ leader, lastIndex, members }: MembersBody): string {
  const rows = members.map((member) => {
    const { id, address, role, matchIndex } = member;
    const where =
      address === null
        ? ['-', '-', '-']
        : [hostAndPort(address.host, address.clientPort), String(address.peerPort), String(address.adminPort)];
    return [
      String(id),
      ...where,
      id === leader ? 'leader' : role,
      `${matchIndex} of ${lastIndex}`,
      describeMemberState(member),
    ];
  });
  return formatTable([TABLE_HEADER, ...rows]);
}

function describeMemberState({ state, role, joins, replaces, hasRights, problem }: MemberView): string {
  const parts: string[] = [];
  if (state === 'unreachable') parts.push(problem === '' ? 'unreachable' : `unreachable: ${problem}`);
  else if (state === 'snapshot') parts.push('receives a snapshot');
  else if (state === 'probe') parts.push('probing');
  else parts.push('follows');
  if (state === 'leader') parts[0] = 'leads';
  if (joins) parts.push(replaces === 0 ? 'will become a voter' : `will replace node ${replaces}`);
  if (role === 'voter' && state !== 'unreachable' && !hasRights) parts.push('recovering, without a vote');
  if (role === 'leaving') parts.push('leaves');
  return parts.join(', ');
}

function describeFaultTolerance({ cluster }: Config, { members, changing }: MembersBody): string {
  const voters = members.filter(({ role }) => role === 'voter').map(({ id }) => id);
  const survives = Math.ceil(voters.length / 2) - 1;
  const losses = survives === 0 ? 'no failure' : survives === 1 ? '1 failure' : `${survives} failures`;
  const running = changing ? ' A change is in progress.' : '';
  return `Cluster ${cluster} has ${voters.length === 1 ? 'the voter' : 'the voters'} ${sortedIds(voters).join(', ')} and survives ${losses}.${running}`;
}

function nextSteps(config: Config, change: MemberChange, { wait }: ChangeOptions): string {
  const steps: string[] = [];
  if (!wait) steps.push('`raftkv member list` shows its progress.');
  const isListed = (id: number) => findNode(config, id) !== undefined;
  if (change.op === 'add' && !isListed(change.id)) {
    steps.push(`Add node ${change.id} to cluster.json, so that \`raftkv status\` and new nodes know about it.`);
  }
  if (change.op === 'update') {
    steps.push(
      `Change the address of node ${change.id} in every cluster.json, then start the node there. The other nodes do not need a restart.`,
    );
  }
  const removedId = change.op === 'remove' ? change.id : change.op === 'add' ? change.replaces : 0;
  if (removedId !== 0 && change.op === 'add' && !wait) {
    steps.push(`Keep node ${removedId} and its data until it is no longer listed there.`);
  } else if (removedId !== 0) {
    const listed = isListed(removedId) ? ' Remove it from cluster.json.' : '';
    steps.push(`The process of node ${removedId} exits automatically; its data directory can be deleted.${listed}`);
  }
  if (removedId !== 0 || change.op === 'update') steps.push(UPDATE_APPLICATIONS);
  return steps.map((step) => `${step}\n`).join('');
}
