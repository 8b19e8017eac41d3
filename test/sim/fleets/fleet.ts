/** Generates a fleet: clients of several kinds and releases that take one lock over and over, and their nodes. */
import { z } from 'zod';
import { Random } from '../../support/random.ts';

/** The build under test. */
export const CANDIDATE = 'candidate';
/** The last release. Saved fleets do not name its version, so they stay valid after the next. */
const RELEASED = 'released';
export const BUILDS = [RELEASED, CANDIDATE] as const;

/** `members.ts` has the requests. */
const POLLS = ['add', 'ms', 'ms with cas', 'mg', 'ma', 'transaction', 'check', 'tryLock'] as const;

const place = {
  node: z.int(),
  /** To its node. */
  roundTripMs: z.number(),
  holdMs: z.number(),
  /** After each release. */
  pauseMs: z.number().default(0),
  startMs: z.number(),
};

const memberSchema = z.discriminatedUnion('kind', [
  /** Calls `lock`. */
  z.strictObject({ kind: z.literal('library'), release: z.enum(BUILDS), ...place }),
  /** Calls the candidate's `lock`, but its subscriptions are refused. */
  z.strictObject({ kind: z.literal('cannot queue'), ...place }),
  /** Repeats `add … wait=`, with its age, for up to `waitMs` at a time. */
  z.strictObject({ kind: z.literal('waiting add'), waitMs: z.int(), ...place }),
  /** Sleeps for `intervalMs` after each attempt and each release. */
  z.strictObject({ kind: z.enum(POLLS), intervalMs: z.number(), hasJitter: z.boolean(), ...place }),
]);

export const fleetSchema = z.strictObject({
  seed: z.int(),
  /** The leader is first, and is node 1 to the members. */
  nodes: z.array(z.enum(BUILDS)),
  /** Between node 3 and the others. */
  distantNodeMs: z.number(),
  /** When the nodes restart with the candidate, one after another. */
  upgradeAtMs: z.number().nullable(),
  /** How long after the upgrade the nodes restart with their first releases. The cluster keeps its level. */
  rollbackAfterMs: z.number().optional(),
  members: z.array(memberSchema),
});

export type Fleet = z.infer<typeof fleetSchema>;
export type Member = z.infer<typeof memberSchema>;

/** Uniform over the orders of magnitude, and rounded to two digits. */
const scale = (random: Random, min: number, max: number) => Number((min * (max / min) ** random.next()).toPrecision(2));
const delayMsOf = (random: Random) => Math.round(random.between(0, 5_000));

export const fleetOf = (seed: number): Fleet => withRollback(baseFleetOf(seed));

function baseFleetOf(seed: number): Fleet {
  const random = new Random(seed, 60);
  const upgradedShare = random.pick([1, 1, 1, 1, 0, 0, 0.5]);
  const nodes = [1, 2, 3].map(() => (random.chance(upgradedShare) ? CANDIDATE : RELEASED));
  // Short holds make many turns, which are slow to simulate.
  const holdMs = random.chance(0.05) ? scale(random, 1, 30) : scale(random, 30, 3_000);
  const kinds = ['library', 'library', ...['waiting add', 'poll', 'cannot queue'].filter(() => random.chance(0.4))];
  const count = random.pick([2, 2, 3, 3, 4, 6, 10]);
  // A pause that is almost as long as a hold leaves the queue empty most of the time, but the lock never free.
  const pauses = new Random(seed, 59);
  const pauseMsMax = pauses.chance(0.3) ? holdMs : 0;
  const members = Array.from({ length: count }, (): Member => {
    const where = {
      node: random.pick([1, 2, 3]),
      roundTripMs: random.chance(0.6) ? scale(random, 0.1, 3) : scale(random, 10, 400),
      holdMs: random.chance(0.7) ? holdMs : scale(random, holdMs / 3, 3 * holdMs),
      pauseMs: Math.round(pauses.between(0.5, 1) * pauseMsMax),
      startMs: Math.round(random.skewed(0, 2_000)),
    };
    const kind = random.pick(kinds);
    if (kind === 'waiting add') return { kind, waitMs: random.pick([2_000, 60_000]), ...where };
    if (kind === 'poll')
      return {
        kind: random.pick(POLLS),
        intervalMs: scale(random, 10, 1_000),
        hasJitter: random.chance(0.5),
        ...where,
      };
    if (kind === 'cannot queue') return { kind, ...where };
    const release = random.pick([CANDIDATE, CANDIDATE, RELEASED] as const);
    return { kind: 'library', release, ...where };
  });
  return {
    seed,
    nodes,
    distantNodeMs: random.chance(0.3) ? scale(random, 10, 120) : 0,
    upgradeAtMs: upgradedShare < 1 && random.chance(0.3) ? delayMsOf(random) : null,
    members,
  };
}

function withRollback(fleet: Fleet): Fleet {
  const random = new Random(fleet.seed, 57);
  const endsUpgraded = fleet.upgradeAtMs !== null || fleet.nodes.every((node) => node === CANDIDATE);
  if (endsUpgraded || random.chance(0.6)) return fleet;
  return { ...fleet, upgradeAtMs: 0, rollbackAfterMs: delayMsOf(random) };
}

export function formatFleet({ nodes, distantNodeMs, upgradeAtMs, rollbackAfterMs, members }: Fleet): string {
  const distance = distantNodeMs > 0 ? `; node 3 is ${distantNodeMs} ms from the others` : '';
  const upgrade = upgradeAtMs === null ? '' : `; upgraded from ${upgradeAtMs} ms on`;
  const rollback = rollbackAfterMs === undefined ? '' : `; rolled back ${rollbackAfterMs} ms after the upgrade`;
  const lines = members.map(
    (member, index) =>
      `client ${index + 1}: ${describeKind(member)}, ${member.roundTripMs} ms from node ${member.node}, holds for ${member.holdMs} ms${describePause(member)}`,
  );
  return [`nodes: ${nodes.join(', ')}${distance}${upgrade}${rollback}`, ...lines]
    .map((line) => `// ${line}`)
    .join('\n');
}

const describePause = ({ pauseMs }: Member) => (pauseMs > 0 ? `, pauses for ${pauseMs} ms` : '');

function describeKind(member: Member): string {
  if (member.kind === 'library') return `lock of ${member.release}`;
  if (member.kind === 'cannot queue') return 'lock without subscriptions';
  if (member.kind === 'waiting add') return `add wait=${member.waitMs}`;
  return `polls with ${member.kind} ${member.hasJitter ? 'about ' : ''}every ${member.intervalMs} ms`;
}
