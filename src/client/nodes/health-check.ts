/**
 * Decides whether the client should leave a node, by comparing it with others. The smaller the difference, the longer
 * it must last:
 *
 * - **A node has failed if another node answers four consecutive probes while it answers none.**
 * - **A node is slow if it takes much longer than another to answer most of the probes that both get for a second.**
 *
 * A probe is a linearizable read on a new connection, so only a node that can reach a leader answers it. There is no
 * deadline, so the usual causes of slowness trigger neither rule:
 *
 * - A large value or a slow disk delays the original connection, but not the probe.
 * - A slow network or an overloaded cluster delays all probes alike.
 * - During an election no node answers, and afterwards all of them do.
 * - A paused application sends no probes, and reads the slow node's sockets between any two of them.
 *
 * A NAT or firewall may also drop an idle connection silently. So if the node answers a probe, while a connection that
 * was idle stays silent for another probe delay, the client reconnects to the same node. On a slow link, it first
 * allows for the time that the request needs (`send-time.ts`).
 */
import { type ClientSettings, type Connection, PROBE_DELAY_MS } from './connection.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { ProbeEvents, ProbeRound } from './probe-round.ts';
import { MUCH_SLOWER_FACTOR, ResponseTimes, SLOW_RESPONSE_MS } from './response-times.ts';

/** With the pauses between them, these probes span 150 ms: more than nodes differ in learning of a new leader. */
const PROBES_BEFORE_FAILOVER = 4;
/** The pause between probes is this fraction of the probe delay: 50 ms by default. */
const PROBE_INTERVAL_RATIO = 1 / 5;
/**
 * Silence starts at most one round per this many probe delays: 3 s by default. A round opens a connection to every
 * node, and an overloaded cluster is slow for all of its clients at once, so frequent rounds would keep it overloaded.
 * If even the round's fastest handshake takes longer than a probe delay, the interval is that many handshakes. That
 * counts only as far as a recent round was slow too, because a single stall of the network is no overload.
 */
const ROUND_INTERVAL_RATIO = 12;
/** A round is recent for twice the interval that its handshake calls for, so that it still is at the next round. */
const RECENT_ROUND_RATIO = 2 * ROUND_INTERVAL_RATIO;

/** Half a probe delay apart on average, these outlast a garbage collection or an election. */
const PROBES_PER_COMPARISON = 12;
/** A comparison that takes longer has met a silent node, which is a case for the other rule. */
const COMPARISON_MS_MAX = 10_000;
/** After a comparison, the client waits this many times as long as it took to connect, which grows in an overload. */
const PAUSE_PER_HANDSHAKE = 40;

type SilentConnection = Pick<Connection<never>, 'mayBeDropped' | 'mayStillBeSending' | 'isInTlsHandshake'>;

interface NodeHealth {
  readonly silentConnections: Set<SilentConnection>;
  /** Runs for as long as any connection is silent. */
  round: ProbeRound | null;
  readonly responseTimes: ResponseTimes;
}

interface HealthCheckOwner {
  createRound(): ProbeRound;
  /** `alternative` is `node` itself if only a connection was dropped. */
  onFailed(node: Endpoint, alternative: Endpoint): void;
  onSlow(node: Endpoint, alternative: Endpoint, reason: string): void;
}

export class HealthCheck {
  readonly #endpoints: Endpoints;
  readonly #settings: ClientSettings;
  readonly #owner: HealthCheckOwner;
  readonly #probeDelayMs: number;
  readonly #nodes = new WeakMap<Endpoint, NodeHealth>();
  #roundStartMs = Number.NEGATIVE_INFINITY;
  /** The fastest handshake of the last round, but at most that of another recent one. */
  #lastingHandshakeMs: number | null = null;
  #recentRounds: { readonly startMs: number; readonly handshakeMs: number }[] = [];
  #comparison: ProbeRound | null = null;
  #nextComparisonAtMs = 0;
  #lastAlternative: Endpoint | null = null;

  constructor(endpoints: Endpoints, settings: ClientSettings, owner: HealthCheckOwner) {
    this.#endpoints = endpoints;
    this.#settings = settings;
    this.#owner = owner;
    this.#probeDelayMs = settings.probeDelayMs ?? PROBE_DELAY_MS;
  }

  recordSilence(node: Endpoint, connection: SilentConnection, isSilent: boolean): void {
    const health = this.#healthOf(node);
    if (isSilent) health.silentConnections.add(connection);
    else health.silentConnections.delete(connection);
    if (health.silentConnections.size === 0) {
      endSilence(health);
    } else if (health.round === null && (this.#endpoints.all.length > 1 || connection.mayBeDropped)) {
      health.round = this.#owner.createRound();
      this.#probeSilentNode(node, health.round);
    }
  }

  recordResponse(node: Endpoint, responseMs: number): void {
    const { responseTimes } = this.#healthOf(node);
    if (!responseTimes.record(responseMs) || this.#comparison !== null) return;
    if (this.#msUntil(this.#nextComparisonAtMs) > 0) return;
    responseTimes.recordComparison();
    // The other nodes take turns, because any of them may be down or slow too.
    const turns = this.#endpoints.roundRobinFrom(this.#lastAlternative ?? this.#endpoints.pickOther(node));
    this.#lastAlternative = turns.findLast((each) => each !== node && each.standing !== 'removed') ?? null;
    if (this.#lastAlternative !== null) this.#startComparison(node, this.#lastAlternative, responseMs);
  }

  postponeRound(): void {
    this.#roundStartMs = this.#settings.clock.monotonicMs();
    this.#lastingHandshakeMs = null;
  }

  get #nextRoundAtMs(): number {
    return this.#roundStartMs + ROUND_INTERVAL_RATIO * Math.max(this.#probeDelayMs, this.#lastingHandshakeMs ?? 0);
  }

  #recordHandshake(handshakeMs: number): void {
    if (this.#lastingHandshakeMs !== null) return;
    const startMs = this.#roundStartMs;
    const recent = this.#recentRounds.filter((each) => startMs - each.startMs < RECENT_ROUND_RATIO * each.handshakeMs);
    this.#lastingHandshakeMs = Math.min(handshakeMs, Math.max(0, ...recent.map((each) => each.handshakeMs)));
    this.#recentRounds = [...recent, { startMs, handshakeMs }];
  }

  readonly stopComparison = (): void => {
    this.#comparison?.stop();
    this.#comparison = null;
  };

  /** The suspect gets a head start, so that a healthy but busy node causes no load on the others. */
  #probeSilentNode(suspect: Endpoint, round: ProbeRound): void {
    const waitMs = this.#msUntil(this.#nextRoundAtMs);
    if (waitMs > 0) {
      round.after(waitMs, () => this.#probeSilentNode(suspect, round));
      return;
    }
    this.postponeRound();
    const { silentConnections } = this.#healthOf(suspect);
    // A handshake is as good a probe as another handshake, and the nodes may be busy with a crowd of them.
    if ([...silentConnections].every((each) => each.isInTlsHandshake)) {
      this.#probeAlternative(suspect, this.#endpoints.pickOther(suspect), round);
      return;
    }
    const endRound = (hasAnswered: boolean) => {
      round.stop();
      round.after(this.#probeDelayMs, () => {
        const dropped = [...silentConnections].filter((each) => hasAnswered && each.mayBeDropped);
        if (dropped.length === 0) this.#probeSilentNode(suspect, round);
        else if (dropped.every((each) => each.mayStillBeSending)) endRound(true);
        else this.#fail(suspect, suspect);
      });
    };
    this.#connectAndProbe(suspect, round, {
      onAnswer: (responseMs) => {
        // A comparison would only confirm this.
        if (responseMs <= SLOW_RESPONSE_MS)
          this.#nextComparisonAtMs = Math.max(this.#nextComparisonAtMs, this.#nextRoundAtMs);
        endRound(true);
      },
      // A node that rejects the connection, for example at its connection limit, may still serve the existing ones.
      onClosed({ cause }) {
        if (cause === 'rejected' || cause === 'login-refused') endRound(false);
      },
    });
    round.after(this.#probeDelayMs * PROBE_INTERVAL_RATIO, () => {
      for (const other of this.#endpoints.roundRobinFrom(this.#endpoints.pickOther(suspect)))
        if (other !== suspect) this.#probeAlternative(suspect, other, round);
    });
  }

  #probeAlternative(suspect: Endpoint, alternative: Endpoint, round: ProbeRound): void {
    let answers = 0;
    const probe = this.#connectAndProbe(alternative, round, {
      onAnswer: () => {
        if (++answers < PROBES_BEFORE_FAILOVER) round.after(this.#probeDelayMs * PROBE_INTERVAL_RATIO, probe);
        else this.#fail(suspect, alternative);
      },
    });
  }

  /** Returns the function that sends another probe. */
  #connectAndProbe(node: Endpoint, round: ProbeRound, events: Omit<ProbeEvents, 'onReady'>): () => void {
    const probe = round.connect(node, {
      ...events,
      onReady: (handshakeMs) => {
        this.#recordHandshake(handshakeMs);
        probe();
      },
    });
    return probe;
  }

  #fail(node: Endpoint, alternative: Endpoint): void {
    endSilence(this.#healthOf(node));
    this.#owner.onFailed(node, alternative);
  }

  /** The suspect is probed only if the alternative beats the application's `responseMs`, which saves a handshake. */
  #startComparison(suspect: Endpoint, alternative: Endpoint, responseMs: number): void {
    const { clock } = this.#settings;
    const round = this.#owner.createRound();
    this.#comparison = round;
    round.after(COMPARISON_MS_MAX, this.stopComparison);
    round.measure(alternative, this.stopComparison, (alternativeTimes, handshakeMs) => {
      if (alternativeTimes.length !== PROBES_BEFORE_FAILOVER) return;
      this.#nextComparisonAtMs = clock.monotonicMs() + PAUSE_PER_HANDSHAKE * handshakeMs;
      if (!isMuchSlower(responseMs, quantile(alternativeTimes, 1 / 3))) return this.stopComparison();
      round.measure(suspect, this.stopComparison, (suspectTimes) => {
        if (suspectTimes.length < PROBES_PER_COMPARISON) return;
        // Comparing the suspect's better probes with the alternative's worse ones keeps noise from causing a move.
        this.#endComparison(suspect, quantile(suspectTimes, 1 / 3), alternative, quantile(alternativeTimes, 2 / 3));
      });
    });
  }

  #endComparison(suspect: Endpoint, suspectMs: number, alternative: Endpoint, alternativeMs: number): void {
    this.stopComparison();
    if (!isMuchSlower(suspectMs, alternativeMs)) return;
    this.#healthOf(alternative).responseTimes.recordMoveFrom(this.#healthOf(suspect).responseTimes);
    const times = `${Math.ceil(suspectMs)} ms, and ${alternative.label} in ${Math.ceil(alternativeMs)} ms`;
    this.#owner.onSlow(suspect, alternative, `${suspect.label} is slow: it answers in ${times}`);
  }

  #msUntil(dueAtMs: number): number {
    const { clock, tlsPacing } = this.#settings;
    return Math.max(dueAtMs, tlsPacing?.probesResumeAtMs ?? 0) - clock.monotonicMs();
  }

  #healthOf(node: Endpoint): NodeHealth {
    let health = this.#nodes.get(node);
    if (health === undefined) {
      health = { silentConnections: new Set(), round: null, responseTimes: new ResponseTimes(this.#settings) };
      this.#nodes.set(node, health);
    }
    return health;
  }
}

function endSilence(health: NodeHealth): void {
  health.silentConnections.clear();
  health.round?.stop();
  health.round = null;
}

function isMuchSlower(ms: number, otherMs: number): boolean {
  return ms > Math.max(SLOW_RESPONSE_MS, MUCH_SLOWER_FACTOR * otherMs);
}

function quantile(values: readonly number[], share: number): number {
  return values.toSorted((a, b) => a - b)[Math.floor(share * values.length)] ?? 0;
}
