import { decodeConfiguration } from '../../src/raft/state/configuration.ts';
import type { Core, Leadership } from '../../src/raft/state/core.ts';
import type { CoreView } from '../../src/raft/state/core-view.ts';
import { ENTRY_HEADER_BYTES } from '../../src/raft/state/entry.ts';
import type { Configuration, Effects, Entry, Input, Message, NodeId } from '../../src/raft/state/types.ts';
import type { MemoryDisk } from '../support/memory-disk.ts';
import type { World } from './world.ts';

/**
 * Membership invariants: the configuration in effect is the latest one in the log, changes go through joint
 * configurations one at a time, and a directory that is in no committed configuration neither votes nor counts toward a
 * quorum.
 */
interface SeenConfiguration {
  readonly configuration: Configuration;
  readonly term: number;
}

/**
 * A catch-up round takes less than one election timeout, but rounds are evaluated only on heartbeats, and responses
 * take time.
 */
const CAUGHT_UP_TIMEOUTS = 3;

/** The path of each node's meta file on its own disk. */
const META_PATH = '/data/node/meta';

export class MemberChecks {
  /** Configuration entries that a leader has appended. */
  changes = 0;
  /** How many directories became eligible to vote. */
  recoveries = 0;
  readonly #world: World;
  readonly #initialMembers: readonly NodeId[];
  readonly #committedTermAt: (index: number) => number | undefined;
  /** The indexes of configuration entries, ascending. Each index may have entries from several terms. */
  readonly #indexes: number[] = [];
  readonly #seen = new Map<number, SeenConfiguration[]>();
  /** The log length over time, for each leadership. */
  readonly #lengths = new WeakMap<Leadership, { readonly tick: number; readonly lastIndex: number }[]>();

  constructor(world: World, initialMembers: readonly NodeId[], committedTermAt: (index: number) => number | undefined) {
    this.#world = world;
    this.#initialMembers = initialMembers;
    this.#committedTermAt = committedTermAt;
  }

  /** `wasIneligible` is the result of `isIneligible` before the step. */
  stepped(core: Core, effects: Effects, wasIneligible: boolean): void {
    for (const entry of effects.append) if (entry.kind === 'configuration') this.#appended(core, entry);
    this.#recordLength(core);
    this.checkActiveConfiguration(core);
    if (wasIneligible && isIneligible(core)) this.#checkIneligible(core, effects);
    if (effects.recovered) this.#checkRecovered(core);
  }

  checkActiveConfiguration(core: Core): void {
    const expected = this.#newestIn(core);
    const actual = textOf(core.configurations.current);
    if (expected !== null ? textOf(expected) === actual : this.#isInitial(core.configurations.current)) return;
    // The node's configuration file may differ, but is not used for decisions.
    if (expected === null && core.eligibility.lifecycle !== 'normal') return;
    const should = expected === null ? 'none' : textOf(expected);
    this.#fail(`node ${core.id} uses configuration ${actual}; the newest configuration in its log is ${should}`);
  }

  #isInitial({ voters, votersOutgoing, learners }: Configuration): boolean {
    const isInitial =
      voters.length === this.#initialMembers.length && this.#initialMembers.every((id) => voters.includes(id));
    return (voters.length === 0 || isInitial) && votersOutgoing.length + learners.length === 0;
  }

  /** The latest configuration in the log or its snapshot; null if that is the initial configuration. */
  #newestIn({ log }: Core): Configuration | null {
    for (let i = this.#indexes.length - 1; i >= 0; i--) {
      const index = this.#indexes[i] as number;
      if (index > log.lastIndex) continue;
      const term = index >= log.snapshotIndex ? log.termAt(index) : this.#committedTermAt(index);
      const found = this.#seen.get(index)?.find((seen) => seen.term === term);
      if (found !== undefined) return found.configuration;
    }
    return null;
  }

  /** Entries recovered at startup or received from a leader were already checked when the leader created them. */
  #appended(core: Core, { index, term, bytes }: Entry): void {
    const known = this.#seen.get(index) ?? [];
    if (known.some((seen) => seen.term === term)) return;
    if (known.length === 0) {
      this.#seen.set(index, known);
      this.#indexes.push(index);
      this.#indexes.sort((a, b) => a - b);
    }
    const configuration = decodeConfiguration(bytes, ENTRY_HEADER_BYTES);
    const before = core.configurations.entries.findLast((each) => each.index < index);
    if (before !== undefined) this.#checkPromoted(core, before.configuration, configuration);
    known.push({ configuration, term });
    this.changes++;
    this.#world.trace(() => `${core.id}: entry ${index} makes the configuration ${textOf(configuration)}`);
    if (core.log.termAt(core.log.commitIndex) !== core.term) {
      this.#fail(`leader ${core.id} changes members before an entry of its term ${core.term} is committed`);
    }
    if (before === undefined) return;
    if (before.index > core.log.commitIndex) {
      this.#fail(`leader ${core.id} changes members in entry ${index} while entry ${before.index} is not committed`);
    }
    const why = describeInvalidTransition(before.configuration, configuration);
    if (why !== '') this.#fail(`${textOf(before.configuration)} is followed by ${textOf(configuration)}: ${why}`);
  }

  /**
   * Checks that a promoted learner had caught up: the entries it lacks were written within the last few election
   * timeouts (§4.2.1).
   */
  #checkPromoted(core: Core, before: Configuration, after: Configuration): void {
    const { leading, id } = core;
    for (const voter of after.voters) {
      if (leading === null || voter === id || !before.learners.includes(voter)) continue;
      const progress = leading.progress.get(voter);
      const wanted = this.#lastIndexOf(core, CAUGHT_UP_TIMEOUTS * core.options.electionTimeoutTicks);
      if (progress?.canVote === true && progress.matchIndex >= wanted) continue;
      const has = `match index ${progress?.matchIndex}, expected at least ${wanted}; can vote: ${progress?.canVote}`;
      this.#fail(`leader ${id} promotes node ${voter}, which has not caught up: ${has}`);
    }
  }

  /** The leader's last log index `ticksAgo` ticks ago; 0 if it was not the leader then. */
  #lastIndexOf({ leading, now }: Core, ticksAgo: number): number {
    if (leading === null) return 0;
    const at = (this.#lengths.get(leading) ?? []).findLast(({ tick }) => tick <= now - ticksAgo);
    return at?.lastIndex ?? 0;
  }

  #recordLength({ leading, log, now }: Core): void {
    if (leading === null) return;
    const lengths = this.#lengths.get(leading) ?? [];
    this.#lengths.set(leading, lengths);
    if (lengths.at(-1)?.lastIndex !== log.lastIndex) lengths.push({ tick: now, lastIndex: log.lastIndex });
  }

  /** Whether any committed configuration, joint or not, has satisfied `predicate`. */
  wasEverCommitted(predicate: (configuration: Configuration) => boolean): boolean {
    return this.#committed().some(predicate);
  }

  /** The latest configuration committed on any node; null if that is the initial configuration. */
  get newestCommitted(): Configuration | null {
    return this.#committed().at(-1) ?? null;
  }

  #committed(): readonly Configuration[] {
    return this.#indexes.flatMap((index) => {
      const term = this.#committedTermAt(index);
      return this.#seen.get(index)?.find((seen) => seen.term === term)?.configuration ?? [];
    });
  }

  /** Checks that a node that exits as removed really was removed. */
  checkRemoved(id: NodeId): void {
    const newest = this.newestCommitted;
    if (newest !== null && !newest.details.some((detail) => detail.id === id)) return;
    this.#fail(`node ${id} exits as removed, but is still a member`);
  }

  /** Checks that the voting eligibility that a node reports is already durable. */
  checkEligibilityPersisted({ id, eligibility }: Core, durable: MemoryDisk): void {
    const { lifecycle, directoryId } = eligibility;
    const meta = durable.paths().find((path) => path === META_PATH);
    const text = meta === undefined ? 'nothing' : durable.contentOf(meta).toString('latin1');
    if (text.includes(`"lifecycle":"${lifecycle}","directoryId":${directoryId}`)) return;
    this.#fail(`node ${id} reports lifecycle ${lifecycle}, directory ${directoryId}; its meta file contains: ${text}`);
  }

  /** Checks that a heartbeat does not commit entries based on the leader's knowledge of a different directory's log. */
  checkHeartbeat({ id, eligibility, log }: Core, input: Input, committedBefore: number): void {
    const { directoryId } = eligibility;
    if (input.kind !== 'receive' || input.message.kind !== 'heartbeat' || input.message.directoryId === directoryId)
      return;
    if (log.commitIndex === committedBefore) return;
    this.#fail(
      `node ${id} commits entry ${log.commitIndex} based on a heartbeat for another directory, ${input.message.directoryId}`,
    );
  }

  #checkIneligible(core: Core, effects: Effects): void {
    if (core.role !== 'follower')
      this.#fail(`node ${core.id} is ineligible to vote (${core.eligibility.lifecycle}) but is ${core.role}`);
    for (const message of [...effects.sendNow, ...effects.sendAfterPersist]) {
      if (claimsEligibility(message)) {
        this.#fail(
          `node ${core.id} is ineligible to vote (${core.eligibility.lifecycle}) but sends ${JSON.stringify(message)}`,
        );
      }
    }
  }

  #checkRecovered(core: Core): void {
    this.recoveries++;
    const detail = committedIn(core).details.find(({ id }) => id === core.id);
    if (detail?.directoryId === core.eligibility.directoryId) return;
    this.#fail(
      `node ${core.id} considers its directory ${core.eligibility.directoryId} eligible; the committed configuration has ${detail?.directoryId ?? 'none'}`,
    );
  }

  #fail(message: string): void {
    this.#world.fail('membership safety', message);
  }
}

/** The newest configuration that a core knows to be committed. */
export function committedIn({ configurations, log }: Pick<CoreView, 'configurations' | 'log'>): Configuration {
  const committed = configurations.entries.findLast(({ index }) => index <= log.commitIndex);
  return committed?.configuration ?? configurations.current;
}

/**
 * Whether the directory is ineligible to vote, because it may have lost votes or entries, or another directory has
 * replaced it.
 */
export function isIneligible(core: Core): boolean {
  if (core.eligibility.lifecycle !== 'normal') return true;
  // A node that just started knows little about what is committed, but a configuration that includes this directory
  // once was.
  const activeConfigurations = [
    committedIn(core),
    ...core.configurations.entries.map(({ configuration }) => configuration),
  ];
  const own = activeConfigurations.map(({ details }) => details.find(({ id }) => id === core.id));
  return own[0] !== undefined && !own.some((detail) => detail?.directoryId === core.eligibility.directoryId);
}

function claimsEligibility(message: Message): boolean {
  switch (message.kind) {
    case 'preVote':
    case 'vote':
      return true;
    case 'preVoteReply':
    case 'voteReply':
      return message.granted;
    case 'appendReply':
      return message.success && !message.cannotVote;
    case 'heartbeatReply':
    case 'readIndex':
      return !message.cannotVote;
    default:
      return false;
  }
}

/** Describes why the transition between two configurations is invalid (§4.3); empty if it is valid. */
function describeInvalidTransition(before: Configuration, after: Configuration): string {
  if (before.votersOutgoing.length > 0) {
    if (after.votersOutgoing.length > 0) return 'a joint configuration is followed by another';
    return isSame(before.voters, after.voters) ? '' : 'the voters change on leaving the joint configuration';
  }
  if (after.votersOutgoing.length > 0) {
    return isSame(before.voters, after.votersOutgoing) ? '' : 'the outgoing voters are not the previous voters';
  }
  return isSame(before.voters, after.voters) ? '' : 'the voters change without a joint configuration';
}

function isSame(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

const texts = new WeakMap<Configuration, string>();

/** Returns a canonical string, which is equal for equivalent configurations. */
function textOf(configuration: Configuration): string {
  const known = texts.get(configuration);
  if (known !== undefined) return known;
  const { voters, votersOutgoing, learners, learnersNext, autoLeave, details } = configuration;
  const sorted = (ids: readonly NodeId[]) => [...ids].sort((a, b) => a - b).join(',');
  const groups = [voters, votersOutgoing, learners, learnersNext].map(sorted).join('/');
  const directories = details.map(
    ({ id, directoryId, joins, replaces }) => `${id}:${directoryId}${joins ? '+' : ''}${replaces || ''}`,
  );
  const text = `[${groups}${autoLeave ? ' auto' : ''} ${directories.sort().join(' ')}]`;
  texts.set(configuration, text);
  return text;
}
