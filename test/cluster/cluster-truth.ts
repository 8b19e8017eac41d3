import { setTimeout as sleep } from 'node:timers/promises';
import type { StatusBody } from '../../src/server/admin/admin-port.ts';
import type { Cluster } from '../support/cluster.ts';

/**
 * Records the true state of a cluster by polling each node's raw status, and judges sentences against that record.
 * It reads no sentence and no cause code of a node, and shares no logic with the live page or `raftkv status`.
 */

const POLL_INTERVAL_MS = 100;
/** A node that takes longer to respond may rightly be reported as unreachable, or miss its peers' responses. */
const RESPONSE_MS_MAX = 700;
const POLL_TIMEOUT_MS = 3_000;

interface Poll {
  readonly id: number;
  readonly fromMs: number;
  readonly toMs: number;
  readonly status: StatusBody | null;
}

export interface Statement {
  /** The node that served the page, or 0 for `raftkv status`. */
  readonly page: number;
  /** The statement must have been true at some time in this period. */
  readonly fromMs: number;
  readonly toMs: number;
  readonly text: string;
}

export function recordTruth(cluster: Cluster, ids: readonly number[]) {
  const polls: Poll[] = [];
  let isStopped = false;
  const loops = ids.map(async (id) => {
    const { host, adminPort } = cluster.node(id);
    for (let fromMs = Date.now(); !isStopped; await sleep(POLL_INTERVAL_MS)) {
      const status = await fetch(`http://${host}:${adminPort}/status`, { signal: AbortSignal.timeout(POLL_TIMEOUT_MS) })
        .then((response) => response.json() as Promise<StatusBody>)
        .catch(() => null);
      const toMs = Date.now();
      polls.push({ id, fromMs, toMs, status });
      fromMs = toMs;
    }
  });
  /** Includes the polls just before and after, because the state between two polls is either one's. */
  const periodOf = (fromMs: number, toMs: number) =>
    new Period(
      ids.flatMap((id) => {
        const own = polls.filter((poll) => poll.id === id);
        const first = own.findLastIndex((poll) => poll.toMs < fromMs);
        const last = own.findIndex((poll) => poll.fromMs > toMs);
        return own.slice(Math.max(0, first), last < 0 ? undefined : last + 1);
      }),
    );
  return {
    async stop() {
      isStopped = true;
      await Promise.all(loops);
    },
    /** Returns the statements that were not true, or that no rule can judge. */
    findFalse(statements: readonly Statement[]): string[] {
      const wrong = statements.flatMap(({ page, fromMs, toMs, text }) => {
        const rules = RULES.filter(([pattern]) => pattern.test(text));
        const facts = { now: periodOf(fromMs, toMs), past: periodOf(0, toMs), page };
        const isTrue = rules.every(([pattern, judge]) => judge(facts, numbersIn(pattern.exec(text)?.[0] ?? '')));
        if (rules.length > 0 && isTrue) return [];
        return `${rules.length === 0 ? 'no rule for ' : ''}${page === 0 ? 'status' : `page ${page}`}: ${text}`;
      });
      return [...new Set(wrong)];
    },
  };
}

const numbersIn = (text: string): number[] => (text.match(/\d+/g) ?? []).map(Number);

type Replica = NonNullable<StatusBody['replica']>;

/** What may have been the case at some time in a period. */
class Period {
  readonly #polls: readonly Poll[];
  readonly #replicas: readonly Replica[];
  /** The reports of the nodes that know the members. */
  readonly #informed: readonly Replica[];

  constructor(polls: readonly Poll[]) {
    this.#polls = polls;
    this.#replicas = polls.flatMap(({ status }) => status?.replica ?? []);
    this.#informed = this.#replicas.filter(({ lifecycle }) => lifecycle === 'normal');
  }

  #any(id: number, test: (poll: Poll) => boolean): boolean {
    return this.#polls.some((poll) => poll.id === id && test(poll));
  }

  up = (id: number) => this.#any(id, ({ status }) => status !== null);
  down = (id: number) => this.#any(id, (poll) => !poll.status?.replica || poll.toMs - poll.fromMs > RESPONSE_MS_MAX);
  notReady = (id: number) => this.down(id) || this.#any(id, ({ status }) => !status?.ready) || this.election();
  empty = (id: number) => this.#any(id, ({ status }) => status?.replica?.clusterId === '');
  leader = (id: number) => this.#replicas.some(({ leader }) => leader === id);
  member = (id: number) => this.#informed.length === 0 || this.#informed.some((each) => membersOf(each).includes(id));
  outside = (id: number) => this.#informed.some((each) => !membersOf(each).includes(id));
  learner = (id: number) => this.member(id) && this.#replicas.some((each) => isLearning(id, each));
  changing = () =>
    new Set(this.#informed.map(({ voters }) => voters.join())).size > 1 || this.#informed.some(isChanging);
  election = () =>
    new Set(this.#informed.map(({ term }) => term)).size !== 1 ||
    this.#informed.some(({ leader }) => leader === 0 || this.down(leader)) ||
    this.#informed.some(({ voters }) => voters.filter(this.down).length * 2 >= voters.length);
  disconnected = (id: number) => this.#any(id, ({ status }) => status?.replica?.peersConnected.length === 0);
  /** A new node reconnects once it has the cluster id, which can take less time than a poll. */
  apart = (a: number, b: number) =>
    [a, b].some((id) => this.down(id) || this.empty(id) || this.outside(id)) ||
    this.#replicas.some(({ nodeId, peersMissing }) => peersMissing.some(({ id }) => isPair(a, b, nodeId, id)));

  /** Whether `serving` of `all` is a possible count. */
  counts(serving: number, all: number): boolean {
    const members = [...new Set(this.#informed.flatMap(membersOf))];
    const surely = members.filter((id) => !this.outside(id) && !this.notReady(id));
    const isSize = this.#informed.some((each) => membersOf(each).length === all) || this.changing();
    return isSize && surely.length <= serving && serving <= members.filter(this.up).length;
  }
}

const membersOf = ({ voters, learners }: Replica) => [...voters, ...learners];
const isChanging = ({ memberChange }: Replica) => memberChange !== '';
const isPair = (a: number, b: number, c: number, d: number) => (a === c && b === d) || (a === d && b === c);
const isLearning = (id: number, { nodeId, lifecycle, learners }: Replica) =>
  learners.includes(id) || (nodeId === id && lifecycle !== 'normal');

interface Facts {
  readonly now: Period;
  /** From the start of the record until the statement. */
  readonly past: Period;
  readonly page: number;
}

type Judge = (facts: Facts, numbers: number[]) => boolean;

/** Returns a judge that applies `test` to each node that the matched text names. */
const each =
  (test: (facts: Facts, id: number) => boolean): Judge =>
  (facts, ids) =>
    ids.every((id) => test(facts, id));

/** A new node that is about to connect is not unreachable. */
const isUnreachable = (period: Period, id: number, page: number) =>
  period.member(id) && (period.down(id) || period.down(page));

const NODES = String.raw`nodes? [\d, and]*\d`;
const about = (rest: string) => new RegExp(`${NODES}${rest}`, 'i');

/** A statement must match at least one rule, and satisfy all that it matches. */
const RULES: readonly (readonly [RegExp, Judge])[] = [
  [about('(:| is) unreachable'), each(({ now, page }, id) => isUnreachable(now, id, page))],
  [about(' cannot be reached'), each(({ now, page }, id) => isUnreachable(now, id, page))],
  [about('(?= was down)'), each(({ past, page }, id) => isUnreachable(past, id, page))],
  [about('(:| is| is in cluster.json, but) not a member'), each(({ now }, id) => now.outside(id))],
  [/member add \d/, each(({ now }, id) => now.outside(id))],
  [about('(: | is the )leader'), each(({ now }, id) => now.leader(id))],
  [/node \d leads/, each(({ now }, id) => now.leader(id))],
  [about(': follower'), each(({ now }, id) => now.up(id) && now.member(id))],
  [about('(: | is a )learner'), each(({ now }, id) => now.learner(id))],
  [about(' (receives all|is waiting for the) data'), each(({ now }, id) => now.learner(id) || now.changing())],
  [about(' cannot vote until'), each(({ now }, id) => now.learner(id))],
  [about(': waiting to join'), each(({ now }, id) => now.member(id) && (now.empty(id) || now.learner(id)))],
  [about('(:| is) starting'), each(({ now }, id) => now.notReady(id) && (now.member(id) || now.down(id)))],
  [about(' is not ready'), each(({ now }, id) => now.notReady(id))],
  [about(String.raw` is (?=\d+ log entr(?:y|ies) behind)`), each(({ now }, id) => now.up(id))],
  [/belongs? to a cluster: this node waits for its leader/, ({ now }) => [4, 5].some(now.empty)],
  [about(' are not connected to each other'), ({ now }, [a = 0, b = 0]) => now.apart(a, b)],
  [/^\d of \d nodes (are|is) serving/, ({ now }, [serving = 0, all = 0]) => now.counts(serving, all)],
  [/^All \d nodes are serving/, ({ now }, [all = 0]) => now.counts(all, all)],
  [/^\d of \d .*is available/, (_, [serving = 0, all = 0]) => serving * 2 >= all],
  [/the voters change from/i, ({ now }) => now.changing()],
  [
    /^There is no leader|has no leader|lost its majority|election is in progress|candidate$/,
    ({ now }) => now.election(),
  ],
  [/none can commit now|until there is a leader/, ({ now }) => now.election()],
  [/^There was no leader for/, ({ past }) => past.election()],
  [about(' was elected'), each(({ past }, id) => past.up(id))],
  [about(' (transferred|tried to transfer) leadership'), each(({ past }, id) => past.leader(id))],
  [/connection to node \d was lost/, each(({ past }, id) => past.down(id) || past.disconnected(id))],
  [about(' was (added|promoted|removed)'), each(({ past }, id) => past.outside(id) && past.member(id))],
  [/With \d of \d votes/, (_, [votes = 0, voters = 0]) => votes <= voters && votes * 2 >= voters],
  // No scenario loses data or starts a second cluster.
  [/: recovering$|lost (its|their) data|lost data|bootstrap/, () => false],
  // These claim nothing about the cluster, or only what a node measured of itself.
  [
    /not known yet|is waiting for reports|: not connected$|will appear here|open this page on|stalled for|is slow/,
    () => true,
  ],
];
