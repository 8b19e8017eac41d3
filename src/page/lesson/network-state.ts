import type { Core } from '../../raft/state/core.ts';
import type { Message, Role } from '../../raft/state/types.ts';
import { CLOCK_NODES_MAX, type Flight } from '../../scenario/cluster-clock.ts';
import { TICK_MS } from '../../scenario/core-cluster.ts';
import { ELECTION_TIMEOUT_TICKS } from '../../scenario/small-cluster.ts';
import type { Transcript } from '../../scenario/transcript.ts';
import { buildClientState, type ClientState } from './client-state.ts';
import { type LabeledMessage, labelMessage } from './messages.ts';

/** Converts the state of a simulated cluster into the data that the network diagram displays. */

export interface NetworkState {
  readonly nowMs: number;
  /** Empty if the cluster is too large to draw. */
  readonly nodes: readonly NetworkNode[];
  readonly client: ClientState | null;
  readonly links: readonly Link[];
  readonly messages: readonly TravelingMessage[];
}

export interface NetworkNode {
  readonly id: number;
  readonly role: Role | 'down';
  readonly isLearner: boolean;
  readonly term: number;
  /** The time left on the election timer; null for a leader and for a node that is down. */
  readonly timerMs: number | null;
}

export interface Link {
  readonly one: number;
  readonly other: number;
  /** Whether messages are dropped in at least one direction. */
  readonly isCut: boolean;
}

export interface TravelingMessage extends LabeledMessage {
  /** Identifies the message from one frame to the next. */
  readonly key: Message;
  /** Null while time stands still, so that only commands deliver messages. */
  readonly flight: Flight | null;
  readonly isResponse: boolean;
  readonly isLost: boolean;
}

/** No election timeout is as long as this, which is a full circle in the diagram. */
export const TIMER_MS_MAX = 2 * ELECTION_TIMEOUT_TICKS * TICK_MS;

export function buildNetworkState(transcript: Transcript): NetworkState {
  const { cluster, clock } = transcript;
  const { nowMs } = clock;
  if (cluster.nodes.size > CLOCK_NODES_MAX) return { nowMs, nodes: [], client: null, links: [], messages: [] };
  const nodes = [...cluster.nodes.values()].map(({ id, core, disk }): NetworkNode => {
    const timerMs = core === null || core.role === 'leader' ? null : timeLeftMs(core, nowMs);
    const isLearner = core?.configurations.current.learners.includes(id) === true;
    return { id, role: core?.role ?? 'down', isLearner, term: (core ?? disk.hardState).term, timerMs };
  });
  const links = nodes.flatMap(({ id: one }, i) =>
    nodes.slice(i + 1).map(({ id: other }) => {
      return { one, other, isCut: cluster.isMessageDropped(one, other) || cluster.isMessageDropped(other, one) };
    }),
  );
  const messages = [...cluster.wire, ...clock.lostMessages].map((message, i) => ({
    ...labelMessage(message, cluster.wire),
    key: message,
    flight: clock.flightOf(message) ?? null,
    isResponse: message.kind.endsWith('Reply'),
    isLost: i >= cluster.wire.length,
  }));
  return { nowMs, nodes, client: buildClientState(transcript), links, messages };
}

function timeLeftMs({ timerStartedAt, electionTimeout, now }: Core, nowMs: number): number {
  return Math.max(0, (timerStartedAt + electionTimeout - now) * TICK_MS - (nowMs % TICK_MS));
}
