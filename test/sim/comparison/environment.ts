/** The cluster of a generated program, with its initial items, the other writer and the fault. */

import { DEFAULT_CLIENT_LIMITS } from '../../../src/server/sharing/limits.ts';
import type { Random } from '../../support/random.ts';
import type { SimProcess } from '../applications/process.ts';
import type { NodeSocket } from '../socket.ts';
import type { World } from '../world.ts';
import { extraRoundTripMsOf, type Flow, type Program } from './program.ts';
import { LOGIN, type Service, startService } from './service.ts';

/** From the failure of a leader, or the start of the nodes, until a leader serves. */
const ELECTION_MS = 400;
/** The other writer spreads its writes over this many moments of each period. */
const WRITER_SLOTS_MAX = 4;
/** It appends to a larger value, which is quicker to simulate than replacing it. */
const REWRITTEN_BYTES_MAX = 1_000;

export function keyOf({ name, isShared, keys }: Flow, client: number, index: number): string {
  return `${name}${isShared ? '' : client}:${index % keys}:`;
}

const setCommand = (key: string, value: string) => `set ${key} 0 0 ${value.length} keepold\r\n${value}\r\n`;
const keysOf = (flow: Flow, client: number) => Array.from({ length: flow.keys }, (_, i) => keyOf(flow, client, i));

export function setUpService(world: World, { flows, clients, limit, syncMs }: Program, random: Random): Service {
  const commands = new Set<string>();
  const quotas: Record<string, number> = {};
  for (const flow of flows) {
    for (let client = 0; client < clients; client++) {
      // A limit may refuse the padded value.
      for (const key of keysOf(flow, client))
        commands.add((limit ? setCommand(key, '0') : '') + setCommand(key, '0'.padEnd(flow.valueBytes)));
      if (limit?.kind === 'quota') quotas[keyOf(flow, client, 0)] = limit.bytes;
    }
  }
  const itemBytesMax = limit?.kind === 'item' ? limit.bytes : DEFAULT_CLIENT_LIMITS.itemBytesMax;
  const service = startService(world, random, { syncMs, itemBytesMax, quotas });
  let isStored = false;
  const socket = logIn(service, () => (isStored = true));
  socket?.send(Buffer.from([...commands].join('')));
  socket?.halfClose();
  world.run(Infinity, () => isStored);
  return service;
}

function logIn({ direct }: Service, onClosed = () => {}): NodeSocket | null {
  const socket = direct.connect({ onBytes() {}, onClosed });
  socket?.send(Buffer.from(setCommand('login', `${LOGIN.user} ${LOGIN.password}`)));
  return socket;
}

/** It uses no client library, so that it is the same for every client. Returns a function that stops it. */
export function startWriter(world: World, service: Service, { writer, flows }: Program, random: Random): () => void {
  const flow = flows.find(({ isShared }) => isShared);
  if (writer === null || flow === undefined) return () => {};
  let isStopped = false;
  const keys = keysOf(flow, 0);
  const change = (key: string) =>
    flow.valueBytes > REWRITTEN_BYTES_MAX
      ? `append ${key} 0 0 1\r\n \r\n`
      : setCommand(key, `${random.below(10_000)}`.padEnd(flow.valueBytes));
  const slots = Math.min(keys.length, WRITER_SLOTS_MAX);
  const socket = logIn(service);
  const write = (slot: number) => {
    if (isStopped) return;
    const due = keys.filter((_, i) => (writer.isRegular ? i % slots === slot % slots : random.chance(1 / slots)));
    if (due.length > 0) socket?.send(Buffer.from(due.map(change).join('')));
    // Without jitter, a client could fall into step with the writer.
    const factor = writer.isRegular ? random.between(0.9, 1.1) : -Math.log(1 - random.next());
    world.after((factor * writer.everyMs) / slots, () => write(slot + 1));
  };
  world.after(random.between(0, writer.everyMs / slots), () => write(0));
  return () => (isStopped = true);
}

export function injectFault(
  world: World,
  { nodes, replica }: Service,
  fault: NonNullable<Program['fault']>,
  processes: readonly SimProcess[],
): void {
  const { kind, forMs } = fault;
  const [socket] = processes[0]?.sockets ?? [];
  const node = nodes.find(({ id }) => id === socket?.nodeId) ?? nodes[0];
  switch (kind) {
    case 'stall':
      for (const { link } of processes) link.stalledUntilMs = world.nowMs + forMs;
      break;
    case 'slow node':
      for (const { link } of processes)
        link.extraRoundTripMs = (id) => (id === node?.id ? extraRoundTripMsOf(fault) : 0);
      break;
    case 'freeze node':
      node?.process.pause();
      world.after(forMs, () => node?.process.resume());
      break;
    case 'kill node':
      node?.killFor(forMs);
      break;
    case 'kill leader':
      node?.killFor(forMs);
      replica.leaderlessUntilMs = world.nowMs + ELECTION_MS;
      break;
    case 'lose majority':
      replica.leaderlessUntilMs = world.nowMs + forMs;
      break;
    case 'kill all nodes':
      for (const each of nodes) each.killFor(forMs);
      replica.leaderlessUntilMs = world.nowMs + forMs + ELECTION_MS;
      break;
    default:
      kind satisfies never;
  }
}
