import type { CoreSummary } from '../raft/invariants.ts';
import type { Core } from '../raft/state/core.ts';
import { sealEntry } from '../raft/state/entry.ts';
import { type Effects, type MemberChange, type Message, NO_NODE, type NodeId } from '../raft/state/types.ts';
import { batchOf, type ClusterNode } from './cluster-node.ts';
import { configurationWith } from './configurations.ts';
import type { CoreCluster } from './core-cluster.ts';
import { describeConfiguration, describeEntries, describeEntry, describeMessage } from './describe.ts';
import { ELECTION_TIMEOUT_TICKS, smallCluster, stabilize, tick, votersOf } from './small-cluster.ts';
import { truncatedFrom } from './truncation.ts';

const ADDRESS = { host: 'new.example', clientPort: 1, peerPort: 2, adminPort: 3 };

/** Of these commands only what changed is told, and not each message. */
const SUMMARIZED_COMMANDS = ['stabilize', 'tick', 'campaign', 'elect'];

/**
 * Carries out the commands of a transcript (`blocks.ts`), and tells what comes of them. Nothing happens by itself:
 * messages lie on the wire until delivered, writes on their way to the disk.
 *
 *   cluster N [learner=N] [newcomer=N]       N voters, everything empty
 *             [append-bytes=N]               the size of an append: with 1, each carries one entry
 *   start N terms 1 1 2 [term=T]             the node starts with a log of entries of these terms
 *   campaign N                               the node loses patience
 *   elect N                                  the same, and then votes and disks go on until the election is decided
 *   tick N TIMES                             `*` for every node that runs
 *   propose N TEXT                           the leader is asked to write
 *   read N          transfer N [TO]          asked for a read; asked to hand over
 *   deliver [FROM->TO] [KIND] [NTH]          what is on the wire now arrives, not what comes of it; `*` for any node
 *   drop [FROM->TO] [KIND] [NTH]             what is on the wire is lost
 *   copy [FROM->TO] [KIND] [NTH]             a copy of what is on the wire stays behind, until `late` delivers it
 *   late                                     (with NTH, only one message is meant: 1 is the oldest of those)
 *   ask-vote FROM->TO term=T                 a request for a vote in term T arrives, from any sender
 *   partition A B | C D   partition A->B     from now on messages are lost between the sides, or in one direction
 *   heal                                     all partitions end
 *   persist N     complete N      disk N     writes become durable; the core hears of it; both
 *   stall N       unstall N                  the disk hangs, also in `stabilize`
 *   crash N       restart N                  what is not durable is lost; also starts a newcomer
 *   wipe N                                   the disk of a node that is down is lost, and a new directory begins
 *   add N NEW [joins] [replaces=N]           the leader N is asked to change the members
 *   remove N OLD    promote N ID             the same
 *   members                                  what each node takes the members to be, and its own lifecycle status
 *   link-lost N PEER    link-up N PEER       the node notices it; `*` for every other node
 *   snapshot N [UP-TO]                       the node takes a snapshot, and compacts its log up to an index
 *   fetch N                                  the snapshot that the node wants goes on: it begins, is here, is told
 *   stalled N PEER                           the node hears nothing of the snapshot that the peer should fetch
 *   stabilize                                all arrives and is written until all is quiet; tells results only
 *   state         log N           wire       shows the nodes; one node's log; what is under way
 *
 * A line that begins with `!!` says which promise of Raft is broken. None is, unless the code was changed.
 */
export class Transcript {
  /** To be looked at; only commands change it. */
  cluster: CoreCluster;
  private lines: string[] = [];
  /** Whether steps are told in full, or only what came of them. */
  private isVerbose = true;
  private copies: Message[] = [];
  readonly stalled = new Set<NodeId>();
  /** Promises that were broken already: a lasting fault would be told with each step. */
  private readonly reportedViolations = new Set<string>();

  constructor() {
    this.cluster = this.build(['1']);
  }

  /** Carries out one command and gives what is to be shown of it. */
  run(line: string): string[] {
    this.lines = [];
    const [command = '', ...args] = line.trim().split(/\s+/);
    this.isVerbose = !SUMMARIZED_COMMANDS.includes(command);
    const show = this.commands[command];
    if (show === undefined) throw new Error(`there is no command ${command}`);
    show(args);
    return this.lines;
  }

  private readonly commands: Record<string, (args: readonly string[]) => void> = {
    cluster: (args) => {
      this.cluster = this.build(args);
    },
    start: (args) => this.start(args),
    campaign: ([id]) => this.campaign(numberOf(id)),
    elect: ([id]) => {
      this.campaign(numberOf(id));
      this.finishElection();
    },
    tick: ([id, times]) => {
      for (const each of this.running(id)) tick(this.cluster, each, times === undefined ? 1 : numberOf(times));
    },
    propose: ([id, ...payloads]) => {
      if (!this.cluster.propose(numberOf(id), ...payloads)) this.print('  rejects the proposal');
    },
    read: ([id]) => void this.cluster.read(numberOf(id)),
    transfer: ([id, to]) =>
      void this.cluster.step(numberOf(id), {
        kind: 'transferLeadership',
        to: Number(to ?? NO_NODE),
        reason: 'requested',
      }),
    deliver: (args) => this.receive(this.removeFromWire(this.selected(args))),
    drop: (args) => {
      const lost = this.removeFromWire(this.selected(args));
      if (args.length === 0 && lost.length > 0) this.print('lost: all that was under way');
      else for (const message of lost) this.print(`lost: ${describeMessage(message)}`);
    },
    copy: (args) => {
      const selected = this.selected(args);
      for (const message of selected) this.print(`copied: ${describeMessage(message)}`);
      this.copies.push(...selected);
    },
    late: () => this.receive(this.copies.splice(0)),
    'ask-vote': ([direction = '', option = '']) => {
      const [from = 0, to = 0] = direction.split('->').map(Number);
      const { lastIndex, lastTerm } = this.cluster.node(from).core?.log ?? { lastIndex: 0, lastTerm: 0 };
      const term = numberOf(option.replace('term=', ''));
      const message: Message = { kind: 'vote', from, to, term, lastIndex, lastTerm, transfer: false };
      this.receive([message]);
    },
    partition: (args) => this.partition(args.join(' ')),
    heal: () => this.cluster.partitions.clear(),
    persist: ([id]) => {
      while (this.cluster.persist(numberOf(id)));
    },
    complete: ([id]) => {
      while (this.cluster.complete(numberOf(id)));
    },
    disk: ([id]) => void this.cluster.flushDisk(numberOf(id)),
    stall: ([id]) => void this.stalled.add(numberOf(id)),
    unstall: ([id]) => void this.stalled.delete(numberOf(id)),
    crash: ([id]) => this.cluster.crash(this.requireNode('runs', id)),
    restart: ([id]) => this.cluster.start(this.requireNode('is down', id)),
    wipe: ([id]) => this.cluster.wipe(this.requireNode('is down', id)),
    add: ([leader, id, ...rest]) => {
      const replaces = optionOf(rest, 'replaces', NO_NODE);
      this.change(leader, { op: 'add', id: numberOf(id), address: ADDRESS, joins: rest.includes('joins'), replaces });
    },
    remove: ([leader, id]) => this.change(leader, { op: 'remove', id: numberOf(id) }),
    promote: ([leader, id]) => this.change(leader, { op: 'promote', id: numberOf(id) }),
    members: () => {
      for (const { id, core } of this.cluster.nodes.values()) {
        if (core === null) this.print(`${id} is down`);
        else
          this.print(
            `${id} ${core.rights.lifecycle}${core.rights.isSuperseded ? ' without rights' : ''}: ${describeConfiguration(core.configurations.current)}`,
          );
      }
    },
    'link-lost': (args) => this.notifyConnection('linkLost', args),
    'link-up': (args) => this.notifyConnection('linkUp', args),
    snapshot: ([id, upTo]) => {
      this.cluster.apply(numberOf(id));
      this.cluster.snapshot(numberOf(id), Number(upTo ?? 0));
    },
    fetch: ([id]) => {
      if (!this.cluster.advanceTransfer(numberOf(id))) this.print('nothing to fetch');
    },
    stalled: ([id, peer]) => void this.cluster.step(numberOf(id), { kind: 'snapshotStalled', peer: numberOf(peer) }),
    stabilize: () => stabilize(this.cluster, undefined, (id) => !this.stalled.has(id)),
    state: () => {
      for (const node of this.cluster.nodes.values()) this.print(stateOf(node));
    },
    log: ([id]) => {
      const node = this.cluster.node(numberOf(id));
      const { snapshotIndex = 0, lastIndex = 0 } = node.core?.log ?? {};
      const indexes = Array.from({ length: lastIndex - snapshotIndex }, (_, i) => snapshotIndex + i + 1);
      const entries = indexes.map((index) => this.cluster.entryAt(node, index));
      this.print(node.core === null ? stateOf(node) : describeEntries(entries) || 'no entries');
    },
    wire: () => {
      for (const message of this.cluster.wire) this.print(describeMessage(message));
    },
  };

  private build(args: readonly string[]): CoreCluster {
    const idsOf = (name: string) => [optionOf(args, name, NO_NODE)].filter((id) => id !== NO_NODE);
    const [learners, newcomers] = [idsOf('learner'), idsOf('newcomer')];
    const { voters } = votersOf(numberOf(args[0]));
    const appendBytesMax = optionOf(args, 'append-bytes', 1000);
    this.stalled.clear();
    this.copies = [];
    this.isVerbose = false;
    return smallCluster(configurationWith({ voters, learners }), {
      appendBytesMax,
      newcomers,
      trace: (line) => {
        if (this.isVerbose) this.print(line);
      },
      observe: (core, before, effects) => this.report(core, before, effects),
      onViolation: (violation) => {
        // The numbers behind a core's own promise are for whoever looks for a fault in the code.
        const what = violation.replace(/(broke its promise [^:]+):.*/, '$1');
        // Each node may break the same one.
        const invariant = what.replace(/: .*/, '').replaceAll(/\d+/g, '');
        if (!this.reportedViolations.has(invariant)) this.print(`!! ${what}`);
        this.reportedViolations.add(invariant);
      },
    });
  }

  private start([id, , ...rest]: readonly string[]): void {
    const terms = rest.filter((word) => !word.includes('=')).map(numberOf);
    const term = optionOf(rest, 'term', terms.at(-1) ?? 0);
    const { disk } = this.cluster.node(numberOf(id));
    this.isVerbose = false;
    this.cluster.crash(numberOf(id));
    disk.entries.length = 0;
    for (const [i, entryTerm] of terms.entries()) {
      disk.entries.push(sealEntry(batchOf(''), 'data', entryTerm, i + 1));
    }
    disk.hardState = { term, vote: NO_NODE, commitIndex: 0 };
    this.cluster.start(numberOf(id));
  }

  private notifyConnection(kind: 'linkLost' | 'linkUp', [id, peer]: readonly string[]): void {
    for (const each of this.running(id, numberOf(peer))) this.cluster.step(each, { kind, peer: numberOf(peer) });
  }

  private change(leader: string | undefined, change: MemberChange): void {
    const outcome = this.cluster.change(numberOf(leader), change);
    if (outcome !== undefined && outcome.refusal !== null) this.print(`  refused, ${outcome.refusal}: ${outcome.text}`);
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

  /** Votes arrive and disks finish; all other messages stay under way. */
  private finishElection(): void {
    for (let moved = true; moved; ) {
      moved = false;
      for (const id of this.cluster.nodes.keys()) if (!this.stalled.has(id) && this.cluster.flushDisk(id)) moved = true;
      const votes = this.removeFromWire(this.cluster.wire.filter(({ kind }) => /vote/i.test(kind)));
      if (votes.length > 0) moved = true;
      this.receive(votes);
    }
  }

  /** The node of that id, if it is so. */
  private requireNode(is: 'runs' | 'is down', id: string | undefined): NodeId {
    const node = this.cluster.node(numberOf(id));
    const actual = node.core === null ? 'is down' : 'runs';
    if (actual !== is) throw new Error(`node ${node.id} ${actual}`);
    return node.id;
  }

  /** The node of that id; all that run, but for `peer`, if it is `*`. */
  private running(id: string | undefined, peer = NO_NODE): NodeId[] {
    if (id !== '*') return [numberOf(id)];
    return [...this.cluster.nodes.values()].flatMap((node) =>
      node.core === null || node.id === peer ? [] : [node.id],
    );
  }

  /** Takes messages off the wire. */
  private removeFromWire(messages: readonly Message[]): readonly Message[] {
    this.cluster.wire = this.cluster.wire.filter((message) => !messages.includes(message));
    return messages;
  }

  private receive(messages: readonly Message[]): void {
    for (const message of messages) this.cluster.step(message.to, { kind: 'receive', message });
  }

  /** The messages on the wire that `[FROM->TO] [KIND] [NTH]` means: one at least. */
  private selected(args: readonly string[]): Message[] {
    const nth = args.find((arg) => /^\d+$/.test(arg));
    const all = this.cluster.wire.filter(matcherOf(args.filter((arg) => arg !== nth)));
    const selected = nth === undefined ? all : all.slice(Number(nth) - 1, Number(nth));
    if (selected.length === 0) throw new Error('there is no such message under way');
    return selected;
  }

  private partition(what: string): void {
    const [left = [], right] = what
      .split(/->|\|/)
      .map((side) => (side.match(/\S+/g) ?? []).map((id) => this.cluster.node(numberOf(id)).id));
    if (left.length === 0 || !right?.length) throw new Error('write: partition 1 2 | 3');
    for (const a of left) {
      for (const b of right) {
        this.cluster.partitions.add(`${a}->${b}`);
        if (what.includes('|')) this.cluster.partitions.add(`${b}->${a}`);
      }
    }
  }

  /** What one step changed. */
  private report(core: Core, before: CoreSummary, effects: Effects): void {
    const report = (what: string) => this.print(this.isVerbose ? `  ${what}` : `${core.id} ${what}`);
    if (core.role !== before.role || (core.role !== 'follower' && core.term !== before.term)) {
      report(`is now ${core.role} of term ${core.term}`);
    }
    const { hardState, append, reads, readsRejected } = effects;
    const truncated = truncatedFrom(before, effects);
    if (truncated !== 0) report(`truncates its log from ${truncated} on`);
    if (this.isVerbose && hardState !== null) {
      report(`writes term ${hardState.term}${hardState.vote === NO_NODE ? '' : `, vote for ${hardState.vote}`}`);
    }
    if (this.isVerbose) for (const entry of append) report(`writes ${describeEntry(entry)}`);
    else for (const refusal of rejectionsOf(effects)) report(refusal);
    const { wantSnapshot, install } = effects;
    if (wantSnapshot !== null) report(`wantSnapshot ${wantSnapshot.index}@${wantSnapshot.term}`);
    if (install !== null) {
      report(`installs snapshot ${install.index}@${install.term}${install.resetLog ? ', its log begins there' : ''}`);
    }
    if (core.log.snapshotIndex !== before.snapshotIndex && install === null) {
      report(`compacts its log up to ${core.log.snapshotIndex}`);
    }
    if (core.log.commitIndex !== before.commitIndex) report(`commits up to ${core.log.commitIndex}`);
    for (const { id, index } of reads) report(`may serve read #${id} once ${index} is applied`);
    for (const id of readsRejected) report(`rejects read #${id}`);
    if (effects.configuration !== null)
      report(`configuration in force: ${describeConfiguration(effects.configuration)}`);
    if (effects.recovered) report('recovered: the committed configuration names its directory');
  }

  private print(line: string): void {
    this.lines.push(line);
  }
}

/** Otherwise an election that nobody wins would leave no trace among the results. */
function rejectionsOf({ sendNow, sendAfterPersist }: Effects): string[] {
  return [...sendNow, ...sendAfterPersist].flatMap((message) =>
    'granted' in message && !message.granted
      ? [`rejects the ${message.kind.replace('Reply', '')} of ${message.to}`]
      : [],
  );
}

/** A node as the command `state` shows it. */
export function stateOf({ id, core }: ClusterNode): string {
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

/** A reader may type anything. More nodes or ticks than this would keep the browser busy for minutes. */
const NUMBER_MAX = 1000;

function numberOf(word: string | undefined): number {
  const number = Number(word);
  if (word === undefined) throw new Error('a number is missing');
  if (Number.isInteger(number) && number > 0 && number <= NUMBER_MAX) return number;
  throw new Error(`${word} is no number from 1 to ${NUMBER_MAX}`);
}

/** `NAME=NUMBER` among the arguments. */
function optionOf(args: readonly string[], name: string, fallback: number): number {
  const option = args.find((arg) => arg.startsWith(`${name}=`));
  return option === undefined ? fallback : numberOf(option.slice(name.length + 1));
}

function matcherOf(args: readonly string[]): (message: Message) => boolean {
  const direction = args.find((arg) => arg.includes('->'));
  const kind = args.find((arg) => !arg.includes('->'));
  const [from = '*', to = '*'] = direction?.split('->') ?? [];
  const fits = (wanted: string, id: NodeId) => wanted === '*' || Number(wanted) === id;
  return (message) => fits(from, message.from) && fits(to, message.to) && (kind === undefined || message.kind === kind);
}
