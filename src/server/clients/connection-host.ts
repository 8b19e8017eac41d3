import type { Clock } from '../../base/clock.ts';
import { createRateLimitedLog } from '../../base/logger.ts';
import { DurationHistogram } from '../../base/metrics.ts';
import type { Replica } from '../../replica/replica.ts';
import { Output } from '../../requests/output.ts';
import type { ClusterAccess } from '../access/cluster-access.ts';
import type { Credentials } from '../access/credentials.ts';
import { Denials } from '../access/denials.ts';
import { FlushGuard } from '../access/flush-guard.ts';
import { Quotas } from '../access/quotas.ts';
import type { SlowRequests } from '../diagnostics/slow-requests.ts';
import {
  type AdvertisedMembers,
  ClusterNotices,
  createProtocols,
  type HttpAccess,
  SHARED_FORMAT,
  WATCH_FORMAT,
} from '../protocols/protocols.ts';
import { type Counters, newCounters } from '../requests/counters.ts';
import { PrefixCounts } from '../requests/prefix-counts.ts';
import type { ConnectionInfo, NodeFiles, Protocol } from '../requests/protocol.ts';
import { SlotPool } from '../requests/slots.ts';
import { CommandSplitter } from '../sharing/command-splitter.ts';
import { LargeWrites } from '../sharing/large-writes.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import { type MemoryHolder, PortMemory } from '../sharing/memory.ts';
import { RequestWindow } from '../sharing/request-window.ts';
import { UserShares } from '../sharing/user-shares.ts';
import type { SharedFormat } from '../streams/shared-subscriptions.ts';
import { Subscribers } from '../streams/subscribers.ts';
import { Watchers } from '../streams/watchers.ts';
import type { AcceptBursts } from './accept-bursts.ts';
import type { ListenerOptions } from './listener.ts';
import type { ReadProgress } from './read-progress.ts';

export interface HttpPortOptions extends HttpAccess {
  readonly host: string;
  readonly port: number;
  /** If set, a failure to listen is reported here, and the client port serves alone. */
  readonly onUnavailable?: (reason: string) => void;
}

export interface ClientPortOptions extends Omit<ListenerOptions, 'portName' | 'setting' | 'backlog'> {
  readonly replica: Replica;
  /** The name of the cluster and the node's files, for `stats raftkv`. The CLI compares them with its configuration. */
  readonly cluster?: string;
  readonly files?: NodeFiles | undefined;
  readonly members?: () => AdvertisedMembers;
  /** The version of raftkv, for `stats`. */
  readonly version: string;
  /** The capacity of the store, for `stats`. */
  readonly storeBytesMax: number;
  /** Whether `flush_all` is allowed. True by default. */
  readonly flushEnabled?: boolean;
  /** The users of the port; null or absent if no login is needed. */
  readonly credentials?: Credentials | null;
  /** Limits `credentials` to what the majority of the nodes allows. If absent, the node decides alone. */
  readonly access?: ClusterAccess;
  /** Records denied requests, together with those of the admin port. */
  readonly denials?: Denials;
  /** If absent, requests are not timed. */
  readonly slowRequests?: SlowRequests;
  /** Null or absent if HTTP is disabled. */
  readonly http?: HttpPortOptions | null;
  /** Returns the total time for which the event loop has not been idle. If absent, work takes no time. */
  readonly activeMs?: () => number;
  /** Limits that differ from the defaults. */
  readonly limits?: Partial<ClientLimits>;
}

interface OpenConnections extends Iterable<MemoryHolder> {
  readonly connections: ReadonlySet<ConnectionInfo>;
}

const MEMORY_LIMIT_REACHED =
  'the memory limit for clients was reached; closed the connections that held the most memory for the longest time';

/** What all connections of a node share. Each part of a connection picks the services that it uses. */
export interface PortServices {
  readonly clock: Clock;
  readonly replica: Replica;
  readonly limits: ClientLimits;
  readonly protocols: Readonly<Record<'clientPort' | 'httpPort', Protocol>>;

  // Admission.
  readonly credentials: Credentials | null;
  readonly access: ClusterAccess | null;
  readonly userShares: UserShares;
  readonly quotas: Quotas;
  readonly flushGuard: FlushGuard;
  readonly denials: Denials;

  // Fairness: these share out memory, CPU time and the log.
  readonly memory: PortMemory;
  readonly scheduler: Replica['scheduler'];
  /** Reads have their own window, because they need not wait for a disk. */
  readonly windows: Readonly<Record<'reads' | 'writes', RequestWindow>>;
  readonly largeWrites: LargeWrites;
  readonly commandSplitter: CommandSplitter;

  // Reused memory.
  readonly slots: SlotPool;
  /** Collects the replies of whichever connection is being served. */
  readonly output: Output;

  // Streams.
  readonly clusterNotices: ClusterNotices;
  readonly watchers: Watchers;
  readonly subscribers: Subscribers;
  readonly sharedFormat: SharedFormat;

  // Statistics.
  readonly counters: Counters;
  readonly prefixes: PrefixCounts;
  readonly turnWaits: DurationHistogram;
  readonly slowRequests: SlowRequests | null;
}

export function createPortServices(
  options: ClientPortOptions,
  limits: ClientLimits,
  clients: OpenConnections,
): PortServices {
  const { clock, replica, credentials = null, activeMs = () => 0 } = options;
  const counters = newCounters();
  const rateLimitedLog = createRateLimitedLog(clock, options.logger);
  const memory = new PortMemory(limits.heldBytesMax, clock, clients, (closed) => {
    counters.memory_kicks += closed;
    rateLimitedLog.warn('memory', new Error(MEMORY_LIMIT_REACHED), { closed, heldBytesMax: limits.heldBytesMax });
  });
  const largeWrites = new LargeWrites(replica, limits.largeWriteBytesMax, () => memory.isUnderPressure);
  const createWindow = () => new RequestWindow(clock, limits, activeMs);
  const windows = { reads: createWindow(), writes: createWindow() };
  const quotas = new Quotas(replica, rateLimitedLog);
  quotas.configure(options.credentials?.permissions ?? null);
  const state = {
    clock,
    replica,
    limits,
    counters,
    credentials,
    access: options.access ?? null,
    userShares: new UserShares(limits, credentials, rateLimitedLog),
    clusterNotices: new ClusterNotices(options),
    output: new Output(),
    watchers: new Watchers(replica, limits, counters, WATCH_FORMAT),
    subscribers: new Subscribers(replica, clock, memory),
    sharedFormat: SHARED_FORMAT,
    prefixes: new PrefixCounts(),
    quotas,
    flushGuard: new FlushGuard(options.flushEnabled ?? true, options.logger, rateLimitedLog),
    denials: options.denials ?? new Denials(rateLimitedLog),
    slowRequests: options.slowRequests ?? null,
    slots: new SlotPool(replica, memory, largeWrites, windows),
    memory,
    scheduler: replica.scheduler,
    windows,
    turnWaits: new DurationHistogram(),
    largeWrites,
    commandSplitter: new CommandSplitter(replica, limits),
  };
  const protocols = createProtocols(
    { ...options, ...state, clients, startedAtMs: clock.monotonicMs() },
    options.http ?? { ownHost: options.host, origins: [] },
    rateLimitedLog,
  );
  return { ...state, protocols };
}

/** What a connection needs from its port. */
export interface ConnectionHost<Connection> extends PortServices {
  readonly acceptBursts: AcceptBursts;
  readonly readProgress: ReadProgress;
  /** Schedules a call to `serve` for the end of the current callback. */
  serveSoon(connection: Connection): void;
  /** Called when the client has been admitted, at its login or its first request. */
  onEstablished(connection: Connection): void;
  onRejectedWhileFull(): void;
  onClosed(connection: Connection): void;
}
