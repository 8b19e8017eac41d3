/**
 * Checks that no client starves in a fleet that shares one lock. Each node and Node.js client runs the real code of its
 * release, in virtual time.
 *
 * ```
 *  main.ts ─▶ builds.ts  bundles the nodes and the clients of each release
 *             run.ts ─▶ fleet.ts  what a seed generates
 *                       members.ts  how each kind of client takes the lock
 *                       promise.ts  who must get turns, and how soon
 * ```
 */
import { createRequire } from 'node:module';
import { systemClock } from '../../../src/base/clock.ts';
import { Random } from '../../support/random.ts';
import { Cluster } from '../applications/cluster.ts';
import { withSimulatedPlatform } from '../applications/platform.ts';
import { hostOf, SimProcess } from '../applications/process.ts';
import type { Binary } from '../binaries.ts';
import { sleep } from '../comparison/flow.ts';
import type { SimNode } from '../node.ts';
import { emptyRun, type RunResult } from '../run-result.ts';
import { World } from '../world.ts';
import { BUILDS, CANDIDATE, type Fleet, fleetOf, formatFleet, type Member } from './fleet.ts';
import { createAcquire, type Library, RETRY_DELAY_MS } from './members.ts';
import { type Party, partiesOf, waitMsMaxOf } from './promise.ts';

/** A run ends when each party has had this many turns since all members started. The first ones may be luck. */
const TURNS_WANTED = 5;
/** Gives up a run that is slow to simulate. */
const EVENTS_MAX = 1_000_000;
/** The time for one node's restart in an upgrade or a rollback. */
const RESTART_MS = 2_000;
/** Longer than any run, because an older release cannot start once the cluster has raised its level. */
const ROLLBACK_WINDOW_MS = 86_400_000;

/** `paths` are the client bundles of `BUILDS`, and then their node bundles. */
export function loadFleets(paths: readonly string[], onTrace: ((line: string) => void) | null = null) {
  const load = createRequire(import.meta.url);
  const builds: Builds = {
    library: (release) => load(paths[BUILDS.indexOf(release)] ?? ''),
    binary: (release) => load(paths[BUILDS.length + BUILDS.indexOf(release)] ?? ''),
  };

  function runFleet(fleet: Fleet): RunResult {
    const parties = partiesOf(fleet);
    if (parties.length === 0) return emptyRun(fleet.seed);
    const world = new World(null);
    const isDecided = withSimulatedPlatform(world, () => new FleetRun(world, fleet, builds, onTrace).execute(parties));
    const { violation } = world;
    const counts = isDecided ? { decided: 1, parties: parties.length } : {};
    const message = `${violation?.message}\n${formatFleet(fleet)}`;
    return { ...emptyRun(fleet.seed), counts, violation: violation && { check: violation.check, message } };
  }

  return { runFleet, runSeed: (seed: number) => runFleet(fleetOf(seed)) };
}

type Release = (typeof BUILDS)[number];

interface Builds {
  library(release: Release): Library;
  binary(release: Release): Binary;
}

class FleetRun {
  readonly #world: World;
  readonly #fleet: Fleet;
  readonly #builds: Builds;
  readonly #onTrace: ((line: string) => void) | null;
  readonly #cluster: Cluster;
  /** When each turn started, and whose it was. */
  readonly #turns: { readonly index: number; readonly atMs: number }[] = [];
  #holder: Member | null = null;

  constructor(world: World, fleet: Fleet, builds: Builds, onTrace: ((line: string) => void) | null) {
    this.#world = world;
    this.#fleet = fleet;
    this.#builds = builds;
    this.#onTrace = onTrace;
    const levelDelay = fleet.rollbackAfterMs === undefined ? {} : { levelDelayMs: ROLLBACK_WINDOW_MS };
    this.#cluster = new Cluster(world, fleet.seed, { hasLogins: false, ...levelDelay });
  }

  /** Returns whether there is a verdict: all parties were served, or one has starved. */
  execute(parties: readonly Party[]): boolean {
    const [world, fleet] = [this.#world, this.#fleet];
    const nodes = this.#startNodes();
    for (const member of fleet.members) this.#startMember(member, nodes[member.node - 1] as SimNode);
    const lastStartMs = world.nowMs + Math.max(...fleet.members.map(({ startMs }) => startMs));
    if (fleet.upgradeAtMs !== null) this.#restart(nodes, fleet.upgradeAtMs, [CANDIDATE, CANDIDATE, CANDIDATE]);
    if (fleet.rollbackAfterMs !== undefined) this.#restart(nodes, fleet.rollbackAfterMs, fleet.nodes);
    world.run(Math.max(lastStartMs, world.nowMs), () => false);
    const sinceMs = world.nowMs;
    this.#turns.length = 0;
    const waitMsMax = waitMsMaxOf(fleet);
    const turnsOf = ({ indexes }: Pick<Party, 'indexes'>) => this.#turns.filter(({ index }) => indexes.includes(index));
    const isDone = () => parties.every((party) => turnsOf(party).length >= TURNS_WANTED);
    while (world.violation === null && world.events < EVENTS_MAX && !isDone()) {
      world.run(world.nowMs + RETRY_DELAY_MS, () => false);
      const starving = parties.find((party) => world.nowMs - (turnsOf(party).at(-1)?.atMs ?? sinceMs) > waitMsMax);
      if (starving === undefined) continue;
      const counts = fleet.members.map((_, index) => turnsOf({ indexes: [index] }).length).join(', ');
      const name = starving.indexes.map((index) => `client ${index + 1}`).join(' or ');
      world.fail('no starvation', `no turn for ${name} in ${Math.round(waitMsMax)} ms. The turns: ${counts}`);
      return true;
    }
    return isDone();
  }

  /** Returns the nodes in the order of the fleet, which has the leader first. */
  #startNodes(): SimNode[] {
    const [world, cluster, { nodes: releases, distantNodeMs }] = [this.#world, this.#cluster, this.#fleet];
    const [first, second, third] = cluster.nodes as [SimNode, SimNode, SimNode];
    for (const [index, node] of cluster.nodes.entries()) {
      Object.assign(node, { binary: this.#builds.binary(releases[index] ?? CANDIDATE), isObserved: false });
      node.start();
    }
    world.stabilize(Infinity, () => cluster.isReady);
    for (let { leader } = cluster; leader !== first && world.violation === null; leader = cluster.leader) {
      leader?.pause();
      world.stabilize(Infinity, () => cluster.nodes.some((node) => node !== leader && node.core?.role === 'leader'));
      leader?.resume();
      world.run(world.nowMs + RETRY_DELAY_MS, () => false);
    }
    cluster.network.extraDelayMs = (from, to) => (from === third.id || to === third.id ? distantNodeMs / 2 : 0);
    return [first, second, third];
  }

  #restart(nodes: readonly SimNode[], delayMs: number, releases: Fleet['nodes']): void {
    this.#world.run(this.#world.nowMs + delayMs, () => false);
    for (const node of nodes.toReversed()) {
      node.binary = this.#builds.binary(releases[nodes.indexOf(node)] ?? CANDIDATE);
      node.stop(() => {});
      this.#world.run(this.#world.nowMs + RESTART_MS, () => false);
    }
  }

  #startMember(member: Member, node: SimNode): void {
    const index = this.#fleet.members.indexOf(member);
    const process = new SimProcess(this.#world, 100 + index, new Random(this.#fleet.seed, 61 + index), [node]);
    const lib = this.#builds.library(member.kind === 'library' ? member.release : CANDIDATE);
    Object.assign(lib.systemClock, systemClock);
    process.link.roundTripMs = member.roundTripMs;
    process.link.onRequest = this.#onTrace && ((request) => this.#trace(member, `sends ${JSON.stringify(request)}`));
    process.post(member.startMs, async () => {
      const acquire = createAcquire(member, process, hostOf(node), lib);
      for (;;) {
        const release = await acquire().catch((error) => this.#fail(member, error));
        if (release === undefined) continue;
        await this.#hold(member, process);
        await release().catch((error) => this.#fail(member, error));
        if (member.pauseMs > 0) await sleep(process, member.pauseMs);
      }
    });
  }

  async #hold(member: Member, process: SimProcess): Promise<void> {
    const [name, holder] = [this.#nameOf(member), this.#holder];
    this.#trace(member, 'has the lock');
    if (holder !== null) this.#world.fail('mutual exclusion', `${name} and ${this.#nameOf(holder)} hold the lock`);
    this.#turns.push({ index: this.#fleet.members.indexOf(member), atMs: this.#world.nowMs });
    this.#holder = member;
    await sleep(process, member.holdMs);
    this.#holder = null;
  }

  #trace(member: Member, event: string): void {
    this.#onTrace?.(`${this.#world.nowMs.toFixed(1).padStart(10)} ${this.#nameOf(member)} ${event}`);
  }

  #fail(member: Member, error: unknown): void {
    this.#world.fail('no failed call', `${this.#nameOf(member)}: ${error}`);
  }

  #nameOf(member: Member): string {
    return `client ${this.#fleet.members.indexOf(member) + 1}`;
  }
}
