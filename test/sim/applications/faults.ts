import type { FaultCounts } from '../fault-counts.ts';
import type { SimNode } from '../node.ts';
import type { Application } from './application.ts';
import type { DisturbanceKind } from './disturbances.ts';
import type { Stage } from './stage.ts';

/** An election, and a failover that takes the whole `nodeTimeoutMs`. */
const RECOVERY_MS = 4_000;
/** Reconnection backs off for up to a second, and a subscription then has to load. */
const RECONNECT_MS = 1_200;
/** A subscription notices a silent connection only after this time without a heartbeat. */
const HEARTBEAT_TIMEOUT_MS = 10_000;
/** A denial is reported a few round trips after the node has made it. */
const DENIAL_MS = 100;

/** Begins a fault, and returns the function that ends it. */
type NodeFault = (node: SimNode, stage: Stage) => () => void;

const NODE_FAULTS = {
  killNode(node) {
    node.kill();
    return () => node.start();
  },
  /** The node shuts down gracefully, and starts again by itself. */
  restartNode(node) {
    node.stop(() => {});
    return () => {};
  },
  freezeNode(node) {
    node.pause();
    return () => node.resume();
  },
  isolateNode(node, { cluster: { network, nodes } }) {
    for (const { id } of nodes) if (id !== node.id) network.partition(id, node.id);
    for (const { id } of nodes) if (id !== node.id) network.partition(node.id, id);
    return () => network.healAll();
  },
  deafenNode(node, { cluster: { network, nodes } }) {
    for (const { id } of nodes) if (id !== node.id) network.partition(id, node.id);
    return () => network.healAll();
  },
} satisfies Record<string, NodeFault>;

const OTHER_FAULTS = [
  ...['killAllNodes', 'fillDisks', 'resetConnections', 'forgetConnections', 'evictSession'],
  ...['freezeApplication', 'killApplication', 'closeClient'],
  ...['revokeGrants', 'revokeSomeGrants', 'rotatePassword', 'reloadFiles'],
] as const;

/** `evictSessionUnnoticed` matters only while writes are in flight, so a workload has to aim it. */
type FaultKind = keyof typeof NODE_FAULTS | (typeof OTHER_FAULTS)[number] | 'evictSessionUnnoticed';

const FAULT_KINDS = [...Object.keys(NODE_FAULTS), ...OTHER_FAULTS] as FaultKind[];

/** The faults that machines, operators and the applications themselves cause. */
export class Faults {
  readonly #stage: Stage;
  readonly #counts: FaultCounts;
  readonly #startReplacement: () => void;
  /** What is faulty now: the nodes, or a user's process or grants. Each has one fault at a time. */
  readonly #faulty = new Set<string>();

  constructor(stage: Stage, counts: FaultCounts, startReplacement: () => void) {
    this.#stage = stage;
    this.#counts = counts;
    this.#startReplacement = startReplacement;
  }

  /** Schedules the faults of the next `durationMs`. Some runs have none, so that every limit on time is checked. */
  schedule(durationMs: number): void {
    const { random, world } = this.#stage;
    if (random.chance(0.2)) return;
    // Lost responses get runs of their own, because little else leaves the outcome of an applied write unknown.
    const kinds: readonly FaultKind[] = random.chance(0.15)
      ? ['forgetConnections']
      : this.#stage.someOf(FAULT_KINDS, random.pick([0.05, 0.15, 0.4]));
    for (let left = random.pick([1, 2, 4, 8]); left > 0; left--)
      world.after(random.between(0, durationMs), () => this.#injectAnywhere(random.pick(kinds)));
  }

  /** For a workload that knows when a fault matters, and how long it must last, which chance would rarely find. */
  aimAt(application: Application, kind: FaultKind, delayMs: number, durationMs: number): void {
    this.#stage.world.after(delayMs, () => this.#inject(kind, application, durationMs));
  }

  /** Applications are idle most of the time, so half of the faults wait until a call is in flight. */
  #injectAnywhere(kind: FaultKind): void {
    const { random, applications } = this.#stage;
    const application = random.pick(applications.slice(1).filter(({ endedAtMs }) => endedAtMs === null));
    const durationMs = random.between(0, random.pick([300, 1_500, 1_500, 5_000, 9_000]));
    if (random.chance(0.5)) this.#inject(kind, application, durationMs);
    else this.#injectDuringNextCall(kind, application, durationMs);
  }

  #injectDuringNextCall(kind: FaultKind, application: Application, durationMs: number): void {
    const { random, cluster } = this.#stage;
    application.onNextCall.push(() =>
      this.aimAt(application, kind, random.between(0, cluster.roundTripMs / 3), durationMs),
    );
  }

  #inject(kind: FaultKind, application: Application, durationMs: number): void {
    const onInjected = this.#counts.plan(kind);
    const target = kind in NODE_FAULTS || kind === 'killAllNodes' || kind === 'fillDisks' ? 'nodes' : application.name;
    if (this.#faulty.has(target) || application.endedAtMs !== null) return;
    onInjected();
    this.#stage.world.trace(() => `FAULT ${kind} of ${target} for ${Math.round(durationMs)} ms`);
    const end = this.#begin(kind, application, durationMs);
    if (end === null) return;
    this.#faulty.add(target);
    if (end === 'never') return;
    this.#stage.world.after(durationMs, () => {
      this.#faulty.delete(target);
      end();
      // What a client has learned during a fault may be outdated now, which shows only if the next call fails too.
      if (this.#stage.random.chance(0.3)) this.#injectDuringNextCall('forgetConnections', application, 0);
    });
  }

  #begin(kind: FaultKind, application: Application, durationMs: number): (() => void) | 'never' | null {
    const { cluster, random } = this.#stage;
    const { name, process } = application;
    switch (kind) {
      case 'killNode':
      case 'restartNode':
      case 'freezeNode':
      case 'isolateNode':
      case 'deafenNode':
        return this.#beginNodeFault(kind, durationMs);
      case 'killAllNodes':
        this.#disturb('outage', null, durationMs + RECOVERY_MS);
        for (const node of cluster.nodes) node.kill();
        return () => cluster.nodes.map((node) => node.start());
      case 'fillDisks':
        // Each leader whose disk fills up transfers leadership.
        for (const each of ['outage', 'full'] as const) this.#disturb(each, null, durationMs + RECOVERY_MS);
        for (const { disk } of cluster.nodes) disk.fillUp(() => this.#stage.count('disksFilled'));
        return () => cluster.nodes.map(({ disk }) => disk.freeSpace());
      case 'resetConnections':
        this.#disturb('outage', name, RECONNECT_MS);
        for (const socket of process.sockets) if (random.chance(0.7)) socket.reset();
        return null;
      case 'forgetConnections':
        // An idle connection is found to be dead only when it is used next, however late.
        this.#disturb('outage', name, RECOVERY_MS);
        this.#disturb('degraded', name, Number.POSITIVE_INFINITY);
        for (const socket of process.sockets) socket.forget();
        return null;
      case 'evictSession':
        this.#disturb('outage', name, RECONNECT_MS);
        application.mayLoseSession = true;
        cluster.evictSessionsOf(name, random.pick(cluster.nodes));
        return null;
      case 'evictSessionUnnoticed':
        // The writes are applied, but their responses are lost, and the session ends before they can be resent.
        this.#disturb('outage', name, durationMs + RECOVERY_MS);
        process.link.losesResponses = true;
        this.#stage.world.after(durationMs / 2, () => this.#begin('evictSession', application, 0));
        return () => {
          process.link.losesResponses = false;
          for (const socket of process.sockets) socket.reset();
        };
      case 'freezeApplication':
        this.#disturb('frozen', name, durationMs + 4 * cluster.roundTripMs);
        process.pause();
        return () => process.resume();
      case 'killApplication':
        application.endedAtMs = application.nowMs;
        process.kill();
        this.#startReplacement();
        return null;
      case 'closeClient':
        process.call(() => application.spawn(() => application.close(random.chance(0.5))));
        this.#startReplacement();
        return null;
      case 'revokeGrants':
        return this.#revoke(name, durationMs, []);
      case 'revokeSomeGrants':
        return this.#revoke(name, durationMs, this.#stage.someOf(GRANTED_PREFIXES));
      case 'rotatePassword':
        this.#disturb('denied', name, DENIAL_MS);
        this.#disturb('outage', name, RECONNECT_MS);
        cluster.passwords[name] += '+';
        cluster.reload();
        return null;
      case 'reloadFiles':
        cluster.reload();
        return null;
    }
  }

  /** Faults that always heal would hide a lack of progress, so some of these last for good. */
  #beginNodeFault(kind: keyof typeof NODE_FAULTS, durationMs: number): (() => void) | 'never' {
    const { cluster, random } = this.#stage;
    const isPermanent = random.chance(0.15);
    const { leader } = cluster;
    const node = leader !== undefined && random.chance(0.5) ? leader : random.pick(cluster.nodes);
    const noticedMs = kind === 'killNode' ? 0 : Math.min(durationMs, HEARTBEAT_TIMEOUT_MS);
    this.#disturb('outage', null, RECOVERY_MS);
    this.#disturb('degraded', null, isPermanent ? Number.POSITIVE_INFINITY : durationMs + noticedMs + RECOVERY_MS);
    const end = NODE_FAULTS[kind](node, this.#stage);
    return isPermanent ? 'never' : end;
  }

  #revoke(name: string, durationMs: number, kept: readonly string[]): () => void {
    const { cluster, keyPrefix, random } = this.#stage;
    const grant = (read: readonly string[], write: readonly string[]) => {
      cluster.grants[name] = { read, write };
      cluster.reload();
    };
    this.#disturb('denied', name, durationMs + DENIAL_MS, (key) => !kept.some((prefix) => key.startsWith(prefix)));
    const writable = kept.map((prefix) => keyPrefix + prefix);
    grant(random.chance(0.3) ? [''] : [], writable);
    return () => grant([], ['']);
  }

  #disturb(kind: DisturbanceKind, user: string | null, ms: number, affects?: (key: string) => boolean): void {
    const fromMs = this.#stage.world.nowMs;
    this.#stage.disturbances.add({ kind, user, affects, fromMs, untilMs: fromMs + ms });
  }
}

/** Parts of the workloads' keys, so that one application can have some of its locks denied and keep the others. */
const GRANTED_PREFIXES = ['lock:a', 'lock:b', 'hold:', 'own:', 'list:', 'session:'];
