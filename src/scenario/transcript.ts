import type { CoreSummary } from '../raft/invariants.ts';
import { type Core, hardStateIsPending } from '../raft/state/core.ts';
import { sealEntry } from '../raft/state/entry.ts';
import type { Progress } from '../raft/state/progress.ts';
import {
  type Effects,
  type HardState,
  type Input,
  type MemberChange,
  type Message,
  NO_NODE,
  type NodeId,
} from '../raft/state/types.ts';
import { ClientRequest } from './client.ts';
import { CLOCK_MS_MAX, ClusterClock } from './cluster-clock.ts';
import { type ClusterNode, createProposal } from './cluster-node.ts';
import { configurationWith, detailWith } from './configurations.ts';
import type { CoreCluster } from './core-cluster.ts';
import { describeConfiguration, describeEntries, describeEntry, describeMessage } from './describe.ts';
import { applyPayloads, describeSession } from './register.ts';
import { seededRandom } from './seeded-random.ts';
import { configurationOfSize, ELECTION_TIMEOUT_TICKS, smallCluster, stabilize, tick } from './small-cluster.ts';
import { findTruncationIndex } from './truncation.ts';
import { formatViolation, Violation } from './violations.ts';

const NEW_MEMBER_ADDRESS = { host: 'new.example', clientPort: 1, peerPort: 2, adminPort: 3 };

/** Commands that print only state changes, rather than every message. */
const SUMMARIZED_COMMANDS = ['stabilize', 'tick', 'campaign', 'elect', 'run'];

/** One step of one node's core. */
export interface CoreStep {
  readonly core: Core;
  readonly before: CoreSummary;
  readonly effects: Effects;
  readonly input: Input;
  /** Whether the input completes the disk write that followed the installation of a snapshot. */
  readonly completesInstall: boolean;
  /** Whether the input is an acknowledgement that raised its sender's matchIndex. */
  readonly raisesMatchIndex: boolean;
}

/**
 * Runs the commands of a transcript (see `blocks.ts`) and returns their output. Except during `run`, nothing happens
 * automatically: messages stay in flight until delivered, and writes stay pending until persisted.
 *
 *   cluster N [learner=N] [newcomer=N]       create N voters with empty logs
 *             [replaces=N]                   name the voter that the learner replaces when it is promoted
 *             [append-bytes=N]               limit the size of appends; with 1, each carries one entry
 *             [seed=N]                       randomize election timeouts, which are otherwise equal until `run`
 *             [client]                       draw the client even before its first `request`
 *   hints off       hints on                 back up one entry per rejection, as in Figure 2; use hints again
 *   prevote off     prevote on               skip PreVote and CheckQuorum, which the paper lacks; use them again
 *   run MS                                   let simulated time pass (`cluster-clock.ts`)
 *   start N terms 1 1 2 [term=T]             start a node with a log whose entries have these terms
 *           [vote=N]                         give it a vote in its term
 *   campaign N                               expire the node's election timer; `*` for all but the leader
 *   elect N                                  campaign, then deliver votes and finish writes until the election ends
 *   tick N TIMES                             advance the node's clock; `*` for all running nodes
 *   propose N TEXT                           propose a write (`register.ts`)
 *   request N TEXT [lose-response]           the same, from a client that waits for the response (`client.ts`)
 *   read N          transfer N [TO]          start a read; transfer leadership
 *   deliver [FROM->TO] [KIND] [NTH]          deliver in-flight messages, but not their responses; `*` for any node
 *   drop [FROM->TO] [KIND] [NTH]             drop in-flight messages
 *   copy [FROM->TO] [KIND] [NTH]             save duplicates of in-flight messages (NTH selects one; 1 is the oldest)
 *   late                                     deliver the saved duplicates
 *   ask-vote FROM->TO term=T                 inject a vote request for term T
 *   partition A B | C D   partition A->B     drop all future messages between two groups, or in one direction
 *   heal [A B | C D]                         remove all partitions, or the one between two groups
 *   persist N     complete N      disk N     make writes durable; notify the core; both
 *   stall N       unstall N                  stall the node's disk, even during `stabilize`; resume it
 *   crash N       restart N                  crash, losing pending writes; restart a node or start a newcomer
 *   wipe N                                   replace a stopped node's disk with an empty one
 *   add N NEW [joins] [replaces=N]           ask leader N to add a member
 *   remove N OLD    promote N ID             ask leader N to remove a member; to promote a learner
 *   members                                  print each node's lifecycle status and configuration
 *   link-lost N PEER    link-up N PEER       report a lost or new connection to the node; `*` for all other nodes
 *   snapshot N [UP-TO]                       take a snapshot, and compact the log up to an index
 *   fetch N                                  advance the node's snapshot transfer: start, store, then install
 *   stalled N PEER                           report that the snapshot transfer to PEER has stalled
 *   stabilize [N...]                         run these nodes, or all, until idle, printing only state changes
 *   state         log N           wire       print all nodes; one node's log; the messages in flight
 *   values                                   print each node's state machine
 *
 * A line that starts with `!` reports a failed check (`violations.ts`), which only happens if the code is modified.
 */
export class Transcript {
  /** The simulated cluster, exposed for display. Only commands should modify it. */
  cluster: CoreCluster;
  clock: ClusterClock;
  private hasRandomTimeouts = false;
  private readonly observeStep: (step: CoreStep) => void;
  private lines: string[] = [];
  /** Whether the current command prints every input and message, or only state changes. */
  private isVerbose = true;
  duplicatedMessages: Message[] = [];
  /** Whether the `values` command has run, after which a display includes the state machines. */
  showsValues = false;
  /** Whether a display includes the client. */
  showsClient = false;
  latestRequest: ClientRequest | null = null;
  readonly stalled = new Set<NodeId>();
  /** What each node knew to be committed when it last crashed, which may be more than its disk records. */
  readonly commitIndexesAtCrash = new Map<NodeId, number>();
  /** The reads started so far, each with the core that received it. A restarted node has a new core. */
  readonly reads: { readonly id: number; readonly core: Core | null }[] = [];
  /** Violations already printed, so that a persistent one is not repeated on every step. */
  readonly violations = new Map<string, Violation>();

  /** How many committed entries have been checked for requests that were executed twice. */
  private checkedEntryCount = 0;

  constructor(observeStep: (step: CoreStep) => void = () => {}) {
    this.observeStep = observeStep;
    [this.cluster, this.clock] = this.build(['1']);
  }

  /** Runs one command and returns its output lines. */
  run(line: string): string[] {
    this.lines = [];
    const [command = '', ...args] = line.trim().split(/\s+/);
    this.isVerbose = !SUMMARIZED_COMMANDS.includes(command);
    const show = Object.hasOwn(this.commands, command) ? this.commands[command] : undefined;
    if (show === undefined) throw new Error(`unknown command: ${command}`);
    show(args);
    if (this.clock.nowMs > 0) this.clock.schedule();
    this.updateRequest();
    this.checkExecutedOnce();
    return this.lines;
  }

  private readonly commands: Record<string, (args: readonly string[]) => void> = {
    cluster: (args) => {
      [this.cluster, this.clock] = this.build(args);
    },
    prevote: ([state]) => {
      if (state !== 'on' && state !== 'off') throw new Error('usage: prevote on, or prevote off');
      this.cluster.skipsPreVote = state === 'off';
    },
    hints: ([state]) => {
      if (state !== 'on' && state !== 'off') throw new Error('usage: hints on, or hints off');
      this.cluster.stripsHints = state === 'off';
    },
    run: ([durationMs]) => {
      const parsedMs = parseNumber(durationMs, CLOCK_MS_MAX);
      this.hasRandomTimeouts = true;
      this.clock.run(parsedMs, this.stalled);
    },
    start: (args) => this.start(args),
    campaign: ([id]) => {
      const hasTimer = ({ core }: ClusterNode) => core !== null && core.role !== 'leader' && !hardStateIsPending(core);
      for (const each of this.parseRunningNodeIds(id))
        if (id !== '*' || hasTimer(this.cluster.node(each))) this.campaign(each);
    },
    elect: ([id]) => {
      this.campaign(parseNumber(id));
      this.finishElection();
    },
    tick: ([id, times]) => {
      for (const each of this.parseRunningNodeIds(id))
        tick(this.cluster, each, times === undefined ? 1 : parseNumber(times));
    },
    propose: ([id, ...payloads]) => {
      if (!this.cluster.propose(parseNumber(id), ...payloads)) this.print('  rejects the proposal');
    },
    request: ([id, payload, fault]) => {
      if (payload === undefined || (fault !== undefined && fault !== 'lose-response'))
        throw new Error('usage: request 1 x, or request 1 x lose-response');
      this.latestRequest = new ClientRequest(this.cluster, parseNumber(id), payload, fault !== undefined);
      this.showsClient = true;
      this.printRequest(this.latestRequest);
    },
    read: ([id]) => {
      const node = this.cluster.node(parseNumber(id));
      this.reads.push({ id: this.cluster.read(node.id), core: node.core });
    },
    transfer: ([id, to]) =>
      void this.cluster.step(parseNumber(id), {
        kind: 'transferLeadership',
        to: Number(to ?? NO_NODE),
        reason: 'requested',
      }),
    deliver: (args) => this.receive(this.removeFromWire(this.selected(args))),
    drop: (args) => {
      const lost = this.removeFromWire(this.selected(args));
      if (args.length === 0 && lost.length > 0) this.print('lost: all messages in flight');
      else for (const message of lost) this.print(`lost: ${describeMessage(message)}`);
    },
    copy: (args) => {
      const selected = this.selected(args);
      for (const message of selected) this.print(`copied: ${describeMessage(message)}`);
      this.duplicatedMessages.push(...selected);
    },
    late: () => this.receive(this.duplicatedMessages.splice(0)),
    'ask-vote': ([direction = '', option = '']) => {
      const [from = 0, to = 0] = direction.split('->').map(Number);
      const { lastIndex, lastTerm } = this.cluster.node(from).core?.log ?? { lastIndex: 0, lastTerm: 0 };
      const term = parseNumber(option.replace('term=', ''));
      const message: Message = { kind: 'vote', from, to, term, lastIndex, lastTerm, transfer: false };
      this.receive([message]);
    },
    partition: (args) => {
      for (const direction of this.parseDirections(args.join(' '))) this.cluster.partitions.add(direction);
    },
    heal: (args) => {
      const what = args.join(' ');
      const directions = /->|\|/.test(what) ? this.parseDirections(what) : [...this.cluster.partitions];
      for (const direction of directions) this.cluster.partitions.delete(direction);
    },
    persist: ([id]) => {
      while (this.cluster.persist(parseNumber(id)));
    },
    complete: ([id]) => {
      while (this.cluster.notifyOldestDurableWrite(parseNumber(id)));
    },
    disk: ([id]) => void this.cluster.flushDisk(parseNumber(id)),
    stall: ([id]) => void this.stalled.add(parseNumber(id)),
    unstall: ([id]) => void this.stalled.delete(parseNumber(id)),
    crash: ([id]) => {
      const node = this.cluster.node(this.requireNode('is running', id));
      this.commitIndexesAtCrash.set(node.id, node.core?.log.commitIndex ?? 0);
      this.cluster.crash(node.id);
      // A response from before the crash would otherwise be drawn as part of what follows.
      if (this.latestRequest?.status === 'answered') this.latestRequest = null;
    },
    restart: ([id]) => this.cluster.start(this.requireNode('is down', id)),
    wipe: ([id]) => this.cluster.wipe(this.requireNode('is down', id)),
    add: ([leader, id, ...rest]) => {
      const replaces = parseNumericOption(rest, 'replaces', NO_NODE);
      this.change(leader, {
        op: 'add',
        id: parseNumber(id),
        address: NEW_MEMBER_ADDRESS,
        joins: rest.includes('joins'),
        replaces,
      });
    },
    remove: ([leader, id]) => this.change(leader, { op: 'remove', id: parseNumber(id) }),
    promote: ([leader, id]) => this.change(leader, { op: 'promote', id: parseNumber(id) }),
    members: () => {
      for (const { id, core } of this.cluster.nodes.values()) {
        if (core === null) this.print(`${id} is down`);
        else
          this.print(
            `${id} ${core.eligibility.lifecycle}${core.eligibility.isSuperseded ? ' but superseded' : ''}: ${describeConfiguration(core.configurations.current)}`,
          );
      }
    },
    'link-lost': (args) => this.notifyConnection('linkLost', args),
    'link-up': (args) => this.notifyConnection('linkUp', args),
    snapshot: ([id, upTo]) => {
      this.cluster.apply(parseNumber(id));
      this.cluster.snapshot(parseNumber(id), Number(upTo ?? 0));
    },
    fetch: ([id]) => {
      if (!this.cluster.advanceTransfer(parseNumber(id))) this.print('nothing to fetch');
    },
    stalled: ([id, peer]) =>
      void this.cluster.step(parseNumber(id), { kind: 'snapshotStalled', peer: parseNumber(peer) }),
    stabilize: (args) => {
      const ids = args.map((id) => this.cluster.node(parseNumber(id)).id);
      const runs = (id: NodeId) => ids.length === 0 || ids.includes(id);
      stabilize(this.cluster, undefined, (id) => !this.stalled.has(id), runs);
    },
    state: () => {
      for (const node of this.cluster.nodes.values()) this.print(describeNodeState(node));
    },
    log: ([id]) => {
      const node = this.cluster.node(parseNumber(id));
      const { snapshotIndex = 0, lastIndex = 0 } = node.core?.log ?? {};
      const indexes = Array.from({ length: lastIndex - snapshotIndex }, (_, i) => snapshotIndex + i + 1);
      const entries = indexes.map((index) => this.cluster.entryAt(node, index));
      this.print(node.core === null ? describeNodeState(node) : describeEntries(entries) || 'no entries');
    },
    values: () => {
      this.showsValues = true;
      for (const node of this.cluster.nodes.values()) {
        const { value, session } = this.cluster.registerAt(node, node.core?.log.commitIndex ?? 0);
        const state = `has value ${value ?? 'none'}${session === null ? '' : `, ${describeSession(session)}`}`;
        this.print(`${node.id} ${node.core === null ? 'is down' : state}`);
      }
    },
    wire: () => {
      for (const message of this.cluster.wire) this.print(describeMessage(message));
    },
  };

  private build(args: readonly string[]): [CoreCluster, ClusterClock] {
    const idsOf = (name: string) => [parseNumericOption(args, name, NO_NODE)].filter((id) => id !== NO_NODE);
    const [learners, newcomers] = [idsOf('learner'), idsOf('newcomer')];
    const { voters } = configurationOfSize(parseNumber(args[0]));
    const replaces = parseNumericOption(args, 'replaces', NO_NODE);
    const details = [...voters.map((id) => detailWith({ id })), ...learners.map((id) => detailWith({ id, replaces }))];
    const appendBytesMax = parseNumericOption(args, 'append-bytes', 1000);
    const seed = parseNumericOption(args, 'seed', 0);
    const randomOfStream = new Map<number, () => number>();
    const random = (stream: number): number => {
      const generate = randomOfStream.get(stream) ?? seededRandom(seed, stream);
      randomOfStream.set(stream, generate);
      return generate();
    };
    const installWrites = new WeakSet<HardState>();
    const matchIndexes = new WeakMap<Progress, number>();
    this.hasRandomTimeouts = seed !== 0;
    this.showsValues = false;
    this.showsClient = args.includes('client');
    this.latestRequest = null;
    this.checkedEntryCount = 0;
    this.stalled.clear();
    this.commitIndexesAtCrash.clear();
    this.violations.clear();
    this.reads.length = 0;
    this.duplicatedMessages = [];
    this.isVerbose = false;
    const cluster = smallCluster(configurationWith({ voters, learners, details }), {
      appendBytesMax,
      nonMemberIds: newcomers,
      randomOf: (id) => () => (this.hasRandomTimeouts ? random(id) : 0),
      trace: (line) => {
        if (this.isVerbose) this.print(line);
      },
      observe: (core, before, effects, input) => {
        this.report(core, before, effects);
        this.updateRequest();
        if (effects.install !== null && effects.hardState !== null) installWrites.add(effects.hardState);
        const completesInstall =
          input.kind === 'persisted' && input.hardState !== null && installWrites.has(input.hardState);
        const raisesMatchIndex = trackMatchIndex(matchIndexes, core, input);
        this.observeStep({ core, before, effects, input, completesInstall, raisesMatchIndex });
      },
      observeLoss: (message) => {
        if (this.clock.nowMs > 0) this.clock.lostMessages.push(message);
      },
      onViolation: (violation) => this.reportViolation(violation),
    });
    return [cluster, new ClusterClock(cluster, () => random(NO_NODE))];
  }

  private updateRequest(): void {
    if (this.latestRequest?.update() === true) this.printRequest(this.latestRequest);
  }

  private printRequest(request: ClientRequest): void {
    this.print(`${this.isVerbose ? '  ' : ''}client->${request.to} ${request.payload}, ${request.describeOutcome()}`);
  }

  private reportViolation(violation: Violation): void {
    // Ignore the numbers when deduplicating, because several nodes can violate the same invariant.
    const invariant = violation.title.replaceAll(/\d+/g, '');
    if (this.violations.has(invariant)) return;
    this.violations.set(invariant, violation);
    this.print(formatViolation(violation));
  }

  private checkExecutedOnce(): void {
    const { committedContents } = this.cluster.checks;
    if (committedContents.length === this.checkedEntryCount) return;
    this.checkedEntryCount = committedContents.length;
    for (const [index, { kind }] of applyPayloads(committedContents).outcomes) {
      if (kind !== 'executedAgain') continue;
      const details = `entry ${index} repeats the request ${committedContents[index - 1]?.payload}`;
      this.reportViolation(new Violation('linearizability', 'executed twice', details));
    }
  }

  private start([id, , ...rest]: readonly string[]): void {
    const terms = rest.filter((word) => !word.includes('=')).map((word) => parseNumber(word));
    const term = parseNumericOption(rest, 'term', terms.at(-1) ?? 0);
    const vote = parseNumericOption(rest, 'vote', NO_NODE);
    const { disk } = this.cluster.node(parseNumber(id));
    this.isVerbose = false;
    this.cluster.crash(parseNumber(id));
    disk.entries.length = 0;
    for (const [i, entryTerm] of terms.entries()) {
      disk.entries.push(sealEntry(createProposal(''), 'data', entryTerm, i + 1));
    }
    disk.hardState = { term, vote, commitIndex: 0 };
    this.cluster.start(parseNumber(id));
  }

  private notifyConnection(kind: 'linkLost' | 'linkUp', [id, peer]: readonly string[]): void {
    for (const each of this.parseRunningNodeIds(id, parseNumber(peer)))
      this.cluster.step(each, { kind, peer: parseNumber(peer) });
  }

  private change(leader: string | undefined, change: MemberChange): void {
    const outcome = this.cluster.change(parseNumber(leader), change);
    if (outcome !== undefined && outcome.refusal !== null)
      this.print(`  rejected, ${outcome.refusal}: ${outcome.text}`);
  }

  private campaign(id: NodeId): void {
    const { core } = this.cluster.node(id);
    const before = core?.role;
    for (let i = 0; i < 2 * ELECTION_TIMEOUT_TICKS; i++) {
      tick(this.cluster, id);
      if (core?.role !== before || core?.timerStartedAt === core?.now) return;
    }
    throw new Error(`node ${id} did not campaign`);
  }

  /** Delivers vote messages and completes disk writes until none are left. Other messages stay in flight. */
  private finishElection(): void {
    for (let moved = true; moved; ) {
      moved = false;
      for (const id of this.cluster.nodes.keys()) if (!this.stalled.has(id) && this.cluster.flushDisk(id)) moved = true;
      const votes = this.removeFromWire(this.cluster.wire.filter(({ kind }) => /vote/i.test(kind)));
      if (votes.length > 0) moved = true;
      this.receive(votes);
    }
  }

  /** Parses a node id, and throws unless that node is in the expected state. */
  private requireNode(is: 'is running' | 'is down', id: string | undefined): NodeId {
    const node = this.cluster.node(parseNumber(id));
    const actual = node.core === null ? 'is down' : 'is running';
    if (actual !== is) throw new Error(`node ${node.id} ${actual}`);
    return node.id;
  }

  /** Parses a node id, or expands `*` to all running nodes except `peer`. */
  private parseRunningNodeIds(id: string | undefined, peer = NO_NODE): NodeId[] {
    if (id !== '*') return [parseNumber(id)];
    return [...this.cluster.nodes.values()].flatMap((node) =>
      node.core === null || node.id === peer ? [] : [node.id],
    );
  }

  /** Removes the messages from the wire and returns them. */
  private removeFromWire(messages: readonly Message[]): readonly Message[] {
    this.cluster.wire = this.cluster.wire.filter((message) => !messages.includes(message));
    return messages;
  }

  private receive(messages: readonly Message[]): void {
    for (const message of messages) this.cluster.step(message.to, { kind: 'receive', message });
  }

  /** The in-flight messages that match `[FROM->TO] [KIND] [NTH]`. Throws if there are none. */
  private selected(args: readonly string[]): Message[] {
    const nth = args.find((arg) => /^\d+$/.test(arg));
    const all = this.cluster.wire.filter(parseMessageFilter(args.filter((arg) => arg !== nth)));
    const selected = nth === undefined ? all : all.slice(Number(nth) - 1, Number(nth));
    if (selected.length === 0) throw new Error('no such message is in flight');
    return selected;
  }

  /** Parses `A B | C D` or `A->B` into the directions between the groups. */
  private parseDirections(what: string): string[] {
    const [left = [], right] = what
      .split(/->|\|/)
      .map((side) => (side.match(/\S+/g) ?? []).map((id) => this.cluster.node(parseNumber(id)).id));
    if (left.length === 0 || !right?.length) throw new Error('usage: partition 1 2 | 3');
    return left.flatMap((a) => right.flatMap((b) => [`${a}->${b}`, ...(what.includes('|') ? [`${b}->${a}`] : [])]));
  }

  /** Prints the state changes made by one step. */
  private report(core: Core, before: CoreSummary, effects: Effects): void {
    const report = (what: string) => this.print(this.isVerbose ? `  ${what}` : `${core.id} ${what}`);
    const isSkipped = core.role === 'preCandidate' && this.cluster.skipsPreVote;
    const isNewRole = core.role !== before.role || (core.role !== 'follower' && core.term !== before.term);
    if (isNewRole && !isSkipped) report(`is now ${core.role} of term ${core.term}`);
    const { hardState, append, reads, readsRejected } = effects;
    const truncated = findTruncationIndex(before, effects);
    if (truncated !== 0) report(`truncates its log at ${truncated}`);
    if (this.isVerbose && hardState !== null) {
      report(`writes term ${hardState.term}${hardState.vote === NO_NODE ? '' : `, vote for ${hardState.vote}`}`);
    }
    if (this.isVerbose) for (const entry of append) report(`writes ${describeEntry(entry)}`);
    else for (const refusal of describeVoteRejections(effects)) report(refusal);
    const { wantSnapshot, install } = effects;
    if (wantSnapshot !== null) report(`wantSnapshot ${wantSnapshot.index}@${wantSnapshot.term}`);
    if (install !== null) {
      report(`installs snapshot ${install.index}@${install.term}${install.resetLog ? ' and resets its log' : ''}`);
    }
    if (core.log.snapshotIndex !== before.snapshotIndex && install === null) {
      report(`compacts its log up to ${core.log.snapshotIndex}`);
    }
    if (core.log.commitIndex !== before.commitIndex) report(`commits up to ${core.log.commitIndex}`);
    for (const { id, index } of reads) report(`may serve read #${id} once ${index} is applied`);
    for (const id of readsRejected) report(`rejects read #${id}`);
    if (effects.configuration !== null)
      report(`current configuration: ${describeConfiguration(effects.configuration)}`);
    if (effects.recovered) report('recovered: the committed configuration lists its directory');
  }

  private print(line: string): void {
    this.lines.push(line);
  }
}

/** Records the matchIndex that an acknowledgement leaves behind, and returns whether it rose. */
function trackMatchIndex(matchIndexes: WeakMap<Progress, number>, core: Core, input: Input): boolean {
  if (input.kind !== 'receive' || input.message.kind !== 'appendReply') return false;
  const progress = core.leading?.progress.get(input.message.from);
  if (progress === undefined) return false;
  const previous = matchIndexes.get(progress) ?? 0;
  matchIndexes.set(progress, progress.matchIndex);
  return progress.matchIndex > previous;
}

/** Describes a step's vote rejections, so that a failed election is visible in summarized output. */
function describeVoteRejections({ sendNow, sendAfterPersist }: Effects): string[] {
  return [...sendNow, ...sendAfterPersist].flatMap((message) =>
    'granted' in message && !message.granted
      ? [`rejects the ${message.kind.replace('Reply', '')} of ${message.to}`]
      : [],
  );
}

/** Formats a node for the `state` command. */
export function describeNodeState({ id, core }: ClusterNode): string {
  if (core === null) return `${id} is down`;
  const { log } = core;
  const { snapshotIndex, lastIndex } = log;
  const count = lastIndex - snapshotIndex;
  const terms = Array.from({ length: count }, (_, i) => log.termAt(snapshotIndex + i + 1)).join(' ');
  const begin = snapshotIndex === 0 ? '' : ` after ${snapshotIndex}@${log.snapshotTerm}`;
  const leader = core.leader === NO_NODE ? 'none' : core.leader;
  return (
    `${id} ${core.role} of term ${core.term}, leader ${leader}, terms${begin} [${terms}]` +
    `, on disk ${log.persistedIndex}, committed ${log.commitIndex}`
  );
}

/** Limits numbers in user-typed commands. More nodes or ticks than this would freeze the browser for minutes. */
const NUMERIC_ARGUMENT_MAX = 1000;

function parseNumber(word: string | undefined, max = NUMERIC_ARGUMENT_MAX): number {
  const number = Number(word);
  if (word === undefined) throw new Error('a number is missing');
  if (Number.isInteger(number) && number > 0 && number <= max) return number;
  throw new Error(`${word} is not a number from 1 to ${max}`);
}

/** The value of a `NAME=NUMBER` argument, or `fallback` if there is none. */
function parseNumericOption(args: readonly string[], name: string, fallback: number): number {
  const option = args.find((arg) => arg.startsWith(`${name}=`));
  return option === undefined ? fallback : parseNumber(option.slice(name.length + 1));
}

function parseMessageFilter(args: readonly string[]): (message: Message) => boolean {
  const direction = args.find((arg) => arg.includes('->'));
  const kind = args.find((arg) => !arg.includes('->'));
  const [from = '*', to = '*'] = direction?.split('->') ?? [];
  const fits = (wanted: string, id: NodeId) => wanted === '*' || Number(wanted) === id;
  return (message) => fits(from, message.from) && fits(to, message.to) && (kind === undefined || message.kind === kind);
}
