/**
 * What a client sees of a cluster: the real client port and state machine, behind three addresses. Delays take the
 * place of Raft and the disks, which would cost most of the time of a run, and are the same for every client.
 */
import type { WriteCommand } from '../../../src/kv/operations/operations.ts';
import type { ReadCompletion, WriteCompletion } from '../../../src/replica/replica.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import type { Random } from '../../support/random.ts';
import { passwordOf, permissionsOf } from '../../support/users.ts';
import type { Reachable } from '../applications/process.ts';
import { newer } from '../binaries.ts';
import { openSimClientPort, type SimClientPort } from '../client-port.ts';
import { Incarnation } from '../incarnation.ts';
import { WALL_START_MS } from '../node.ts';
import { type ClientSide, NodeSocket } from '../socket.ts';
import type { World } from '../world.ts';

export const LOGIN = { user: 'app', password: passwordOf('app') };

const PEER_ROUND_TRIP_MS = 0.3;
const EXPIRY_INTERVAL_MS = 250;
const SOCKETS = { delayMs: { min: 0.05, max: 0.2 }, splitChance: 0 };

interface Settings {
  readonly syncMs: number;
  readonly itemBytesMax: number;
  readonly quotas: Record<string, number>;
}

export interface Service {
  readonly replica: DelayedReplica;
  readonly nodes: readonly Frontend[];
  /** A further address, which no fault affects. */
  readonly direct: Frontend;
  /** Replaces the prefixes that the clients may write. They can still read all keys. */
  grantWrites(prefixes: string[]): void;
}

export function startService(world: World, random: Random, settings: Settings): Service {
  const start = (id: number) =>
    new Incarnation(world, id, newer, WALL_START_MS, { drift: 0, random, iterationMs: 0.05 });
  const process = start(0);
  const replica = new DelayedReplica(process, settings);
  const permissionsWith = (write: string[]) =>
    permissionsOf({ [LOGIN.user]: { read: [''], write } }, true, settings.quotas);
  const credentials = createCredentials([LOGIN], permissionsWith(['']));
  const access = { credentials, cluster: 'simulated', members: () => ({ index: 1, addresses: [] }) };
  const port = openSimClientPort(process.clock, replica, { itemBytesMax: settings.itemBytesMax }, access);
  const frontendOf = (id: number) => new Frontend(start(id), port, random);
  const grantWrites = (prefixes: string[]) => credentials.replace([LOGIN], permissionsWith(prefixes));
  return { replica, nodes: [1, 2, 3].map(frontendOf), direct: frontendOf(4), grantWrites };
}

class DelayedReplica extends FakeReplica {
  /** Requests wait until this time, as they do for an election. */
  leaderlessUntilMs = 0;
  readonly #process: Incarnation;
  readonly #syncMs: number;

  constructor(process: Incarnation, { syncMs, itemBytesMax }: Settings) {
    super({ clock: process.clock, longWorkClock: process.clock, itemBytesMax });
    this.hold = true;
    this.#process = process;
    this.#syncMs = syncMs;
    this.#advanceTime();
  }

  /** Items expire only when an entry is applied, so a leader appends one if there is no write. */
  #advanceTime(): void {
    const isDue = this.machine.nextEventMs() <= this.#process.clock.wallMs();
    if (isDue && this.#process.nowMs >= this.leaderlessUntilMs) this.applyClockEntry();
    this.#process.post(EXPIRY_INTERVAL_MS, () => this.#advanceTime());
  }

  override propose(command: WriteCommand, completion: WriteCompletion): void {
    // Checked first, because a write can make a lock queue propose further ones.
    if (this.pendingWrites === 0) this.#afterQuorum(this.#syncMs, () => this.deliverWrites());
    super.propose(command, completion);
  }

  override read(completion: ReadCompletion): void {
    super.read(completion);
    if (this.pendingReads === 1) this.#afterQuorum(0, () => this.deliverReads());
  }

  #afterQuorum(syncMs: number, deliver: () => void): void {
    const electionMs = Math.max(0, this.leaderlessUntilMs - this.#process.nowMs);
    this.#process.post(electionMs + PEER_ROUND_TRIP_MS + syncMs, deliver);
  }
}

/** One node's sockets. Pausing its process freezes them. */
class Frontend implements Reachable {
  readonly id: number;
  readonly process: Incarnation;
  running: SimClientPort | null;
  readonly #random: Random;
  readonly #sockets: NodeSocket[] = [];

  constructor(process: Incarnation, port: SimClientPort, random: Random) {
    this.id = process.nodeId;
    this.process = process;
    this.running = port;
    this.#random = random;
  }

  connect(client: ClientSide): NodeSocket | null {
    const port = this.running;
    if (port === null) return null;
    const socket = new NodeSocket(this.process, this.#random, SOCKETS, client, this.#sockets.length);
    this.#sockets.push(socket);
    this.process.post(0, () => port.accept(socket));
    return socket;
  }

  killFor(ms: number): void {
    const port = this.running;
    this.running = null;
    for (const socket of this.#sockets) socket.destroy();
    this.process.post(ms, () => (this.running = port));
  }
}
