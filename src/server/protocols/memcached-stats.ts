import { hostAndPort } from '../../base/addresses.ts';
import type { Clock } from '../../base/clock.ts';
import { encodeKey, type Stat } from '../../memcached/items.ts';
import type { UserDirectory } from '../../memcached/login.ts';
import { BAD_STATS_DETAIL, ERROR, OK, PROTOCOL_VERSION, RESET } from '../../memcached/replies.ts';
import { splitStatsSubject } from '../../memcached/stats-subject.ts';
import type { Replica } from '../../replica/replica.ts';
import type { ParserLimits } from '../../requests/request.ts';
import type { Credentials, User } from '../access/credentials.ts';
import type { Quotas } from '../access/quotas.ts';
import { type Counters, newCounters } from '../requests/counters.ts';
import { PREFIX_DELIMITER, type PrefixCounts } from '../requests/prefix-counts.ts';
import type { ConnectionActivity, ConnectionInfo, NodeFiles } from '../requests/protocol.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import type { UserShares } from '../sharing/user-shares.ts';

/** `stats`, which the text and the binary protocol share. Every reply comes from this node's memory. */

/** Statistics, or the text protocol's line for a reply that has none. */
export type StatsReply = readonly Stat[] | Buffer;

/** What both memcached protocols need from the port. */
export interface MemcachedOptions {
  readonly limits: ParserLimits;
  /** Null if clients need not log in. */
  readonly users: UserDirectory<User> | null;
  readonly stats: (subject: string, user: User | null) => StatsReply;
}

export interface StatsSources {
  readonly clock: Clock;
  readonly replica: Replica;
  readonly limits: ClientLimits;
  readonly counters: Counters;
  readonly prefixes: PrefixCounts;
  readonly credentials: Credentials | null;
  readonly userShares: Pick<UserShares, 'summary'>;
  readonly watchers: { readonly size: number };
  readonly flushGuard: { readonly isEnabled: boolean };
  readonly quotas: Pick<Quotas, 'all'>;
  readonly cluster?: string;
  readonly files?: NodeFiles | undefined;
  readonly startedAtMs: number;
  /** The version of raftkv. */
  readonly version: string;
  readonly host: string;
  readonly port: number;
  readonly storeBytesMax: number;
  readonly clients: { readonly connections: ReadonlySet<ConnectionInfo> };
}

/** `stats` lists the counters that it publishes, because a released name can never be removed. */
type NumericCounter = { [Name in keyof Counters]: Counters[Name] extends number ? Name : never }[keyof Counters];

/** The bytes of a slab page in memcached. A larger item has a page of its own. */
const SLAB_PAGE_BYTES = 1024 * 1024;

/**
 * Counters that monitoring tools expect, but that are always 0 here: nothing is evicted or moved between pages and
 * LRUs, expired and flushed items are removed eagerly, and the port never stops listening.
 */
const ALWAYS_ZERO_STATS = [
  'get_expired',
  'get_flushed',
  'evictions',
  'evicted_unfetched',
  'evicted_active',
  'expired_unfetched',
  'reclaimed',
  'crawler_reclaimed',
  'crawler_items_checked',
  'lru_crawler_starts',
  'direct_reclaims',
  'moves_to_cold',
  'moves_to_warm',
  'moves_within_lru',
  'slabs_moved',
  'listen_disabled_num',
  'time_in_listen_disabled_us',
  'conn_yields',
] as const;

/** The list is written without interruption, and a longer one would be of no use. */
const CONNECTIONS_LISTED_MAX = 1000;

/** Returns the reply to `stats <subject>`. */
export function statsReply(subject: string, sources: StatsSources, user: User | null): StatsReply {
  const { topic, argument } = splitStatsSubject(subject);
  switch (topic) {
    case '':
      return generalStats(sources);
    case 'settings':
      return settingsStats(sources);
    case 'items':
      return itemsStats(sources);
    case 'slabs':
      return slabsStats(sources);
    case 'sizes':
      return [['sizes_status', 'disabled']];
    case 'users':
      return userStats(sources);
    case 'conns':
      return connectionStats(sources);
    case 'raftkv':
      return raftStats(sources);
    case 'request_ids':
      return requestIdStats(sources);
    case 'quotas':
      return quotaStats(sources, user);
    case 'reset':
      Object.assign(sources.counters, newCounters());
      sources.prefixes.clear();
      return RESET;
    case 'detail':
      return detailReply(argument, sources.prefixes);
    default:
      return ERROR;
  }
}

/** Shows only what the user could also learn from a listing or the metrics. */
function quotaStats({ quotas }: StatsSources, user: User | null): Stat[] {
  const grants = user?.grants;
  const visible = quotas.all.filter(
    ({ prefix }) => !grants?.isEnforced || grants.monitor || grants.read.covers(prefix, 0, prefix.length),
  );
  return visible.flatMap(({ prefix, bytes, bytesMax, isEnforced }): Stat[] => {
    const name = encodeURIComponent(prefix.toString());
    return [
      [`${name}:bytes`, bytes],
      [`${name}:limit_maxbytes`, bytesMax],
      [`${name}:enforced`, isEnforced ? 'yes' : 'no'],
    ];
  });
}

/** Turning the counting off keeps the counts. */
function detailReply(argument: string, prefixes: PrefixCounts): Buffer {
  if (argument === 'dump') return detailDump(prefixes);
  if (argument !== 'on' && argument !== 'off') return BAD_STATS_DETAIL;
  prefixes.isCounting = argument === 'on';
  return OK;
}

function detailDump(prefixes: PrefixCounts): Buffer {
  let lines = '';
  for (const [prefix, { gets, hits, sets, deletes }] of prefixes.entries()) {
    lines += `PREFIX ${prefix} get ${gets} hit ${hits} set ${sets} del ${deletes}\r\n`;
  }
  return Buffer.from(`${lines}END\r\n`, 'latin1');
}

function generalStats({
  clock,
  startedAtMs,
  version,
  storeBytesMax,
  limits,
  replica,
  counters,
  watchers,
  clients: { connections },
}: StatsSources): Stat[] {
  const status = replica.status();
  const cpu = process.cpuUsage();
  const counted = (...names: NumericCounter[]) => names.map((name): Stat => [name, counters[name]]);
  return [
    ['pid', process.pid],
    ['uptime', Math.floor((clock.monotonicMs() - startedAtMs) / 1000)],
    ['time', Math.floor(clock.wallMs() / 1000)],
    ['version', PROTOCOL_VERSION],
    ['raftkv_version', version],
    ['pointer_size', 64],
    ['rusage_user', formatMicrosAsSeconds(cpu.user)],
    ['rusage_system', formatMicrosAsSeconds(cpu.system)],
    ['max_connections', limits.connectionsMax],
    ['curr_connections', connections.size],
    ...counted('total_connections', 'rejected_connections'),
    ['connection_structures', connections.size],
    ...counted('cmd_get', 'cmd_set', 'cmd_flush', 'cmd_touch', 'cmd_meta', 'get_hits', 'get_misses'),
    ...counted('delete_hits', 'delete_misses', 'incr_hits', 'incr_misses', 'decr_hits', 'decr_misses'),
    ...counted('cas_hits', 'cas_misses', 'cas_badval', 'touch_hits', 'touch_misses', 'auth_cmds', 'auth_errors'),
    ...counted('idle_kicks', 'memory_kicks', 'log_watcher_skipped', 'log_watcher_sent'),
    ['log_watchers', watchers.size],
    ...counted('store_too_large', 'store_no_memory', 'bytes_read', 'bytes_written'),
    ['limit_maxbytes', storeBytesMax],
    ['accepting_conns', connections.size < limits.connectionsMax ? 1 : 0],
    ['threads', 1],
    ['bytes', status.storeBytes],
    ['curr_items', status.items],
    ['total_items', status.totalItems],
    ...ALWAYS_ZERO_STATS.map((name): Stat => [name, 0]),
    ...numericRaftStats(replica),
  ];
}

/** This node's Raft state. The role is only here, because dashboards expect numbers in the general statistics. */
function raftStats({ version, cluster, files, replica }: StatsSources): Stat[] {
  const paths = { data_directory: files?.directory, config_file: files?.config };
  const identity = Object.entries({ cluster, ...paths, deployed: files?.isDeployed ? 'yes' : undefined }).flatMap(
    ([name, value]): Stat[] => (value === undefined ? [] : [[name, encodeURI(value)]]),
  );
  return [['raftkv_version', version], ['role', replica.status().role], ...numericRaftStats(replica), ...identity];
}

function requestIdStats({ replica, storeBytesMax }: StatsSources): Stat[] {
  const { count, bytes, usage } = replica.view.requestRecords.summary(storeBytesMax);
  return [
    ['request_ids', count],
    ['request_ids_bytes', bytes],
    ['request_ids_usage_ratio', usage.toFixed(6)],
  ];
}

function numericRaftStats(replica: Replica): Stat[] {
  const { nodeId, term, leader, commitIndex, appliedIndex, lastLogIndex } = replica.status();
  return [
    ['node_id', nodeId],
    ['term', term],
    ['leader', leader],
    ['commit_index', commitIndex],
    ['applied_index', appliedIndex],
    ['last_log_index', lastLogIndex],
  ];
}

function formatMicrosAsSeconds(microseconds: number): string {
  return (microseconds / 1_000_000).toFixed(6);
}

function settingsStats({ host, port, storeBytesMax, limits, credentials, prefixes, flushGuard }: StatsSources): Stat[] {
  const authenticates = credentials === null ? 'no' : 'yes';
  return [
    ['maxbytes', storeBytesMax],
    ['maxconns', limits.connectionsMax],
    ['tcpport', port],
    ['udpport', 0],
    ['inter', host],
    ['verbosity', 0],
    ['oldest', 0],
    ['evictions', 'off'],
    ['domain_socket', 'NULL'],
    ['shutdown_command', 'no'],
    ['num_threads', 1],
    ['stat_key_prefix', PREFIX_DELIMITER],
    ['detail_enabled', prefixes.isCounting ? 'yes' : 'no'],
    ['cas_enabled', 'yes'],
    ['tcp_backlog', limits.backlogMax],
    ['binding_protocol', 'auto-negotiate'],
    ['auth_enabled_sasl', authenticates],
    ['auth_enabled_ascii', authenticates],
    ['item_size_max', limits.itemBytesMax],
    ['maxconns_fast', 'yes'],
    ['flush_enabled', flushGuard.isEnabled ? 'yes' : 'no'],
    ['dump_enabled', 'yes'],
    ['idle_timeout', Math.ceil(limits.connectionIdleMsMax / 1000)],
    ['track_sizes', 'no'],
    ['slab_reassign', 'no'],
    ['slab_automove', 0],
    ['lru_crawler', 'no'],
    ['lru_maintainer_thread', 'no'],
    ['lru_segmented', 'no'],
    ['client_flags_size', 4],
  ];
}

/** All items belong to one slab class. Nothing is evicted, so most of its counters are 0. */
function itemsStats({ replica, counters }: StatsSources): Stat[] {
  const { items, storeBytes } = replica.status();
  if (items === 0) return [];
  const stats = {
    number: items,
    age: 0,
    mem_requested: storeBytes,
    evicted: 0,
    evicted_nonzero: 0,
    evicted_time: 0,
    outofmemory: counters.store_no_memory,
    tailrepairs: 0,
    reclaimed: 0,
    expired_unfetched: 0,
    evicted_unfetched: 0,
  };
  return Object.entries(stats).map(([name, value]): Stat => [`items:1:${name}`, value]);
}

/**
 * Describes the store as memcached would if all items had the average size. Tools divide by these numbers. An exporter
 * reports the whole server as down if a class lacks its counters, and fails if `mem_requested` appears both here and in
 * `stats items`.
 */
function slabsStats({ replica, counters }: StatsSources): Stat[] {
  const { items, storeBytes } = replica.status();
  if (items === 0)
    return [
      ['active_slabs', 0],
      ['total_malloced', 0],
    ];
  // As in memcached, a chunk is larger than its item.
  const chunkBytes = Math.floor(storeBytes / items) + 1;
  const chunksPerPage = Math.max(1, Math.floor(SLAB_PAGE_BYTES / chunkBytes));
  const pages = Math.ceil(items / chunksPerPage);
  const chunks = pages * chunksPerPage;
  const { get_hits, cmd_set, delete_hits, incr_hits, decr_hits, cas_hits, cas_badval, touch_hits } = counters;
  const stats = {
    chunk_size: chunkBytes,
    chunks_per_page: chunksPerPage,
    total_pages: pages,
    total_chunks: chunks,
    used_chunks: items,
    free_chunks: chunks - items,
    free_chunks_end: 0,
    get_hits,
    cmd_set,
    delete_hits,
    incr_hits,
    decr_hits,
    cas_hits,
    cas_badval,
    touch_hits,
  };
  return [
    ...Object.entries(stats).map(([name, value]): Stat => [`1:${name}`, value]),
    ['active_slabs', 1],
    ['total_malloced', pages * Math.max(SLAB_PAGE_BYTES, chunkBytes)],
  ];
}

function userStats({ userShares }: StatsSources): Stat[] {
  return userShares.summary().flatMap(({ name, connections, connectionsMax, subscriptions }) =>
    Object.entries({ connections, max_connections: connectionsMax, subscriptions })
      .filter(([, value]) => Number.isFinite(value))
      .map(([field, value]): Stat => [`${encodeKey(Buffer.from(name).toString('latin1'))}:${field}`, value]),
  );
}

const CONNECTION_STATES: Readonly<Record<ConnectionActivity, string>> = {
  reading: 'conn_read',
  skipping: 'conn_swallow',
  waiting: 'conn_io_pending',
  writing: 'conn_mwrite',
  streaming: 'conn_watch',
  closing: 'conn_closing',
};

/** Lists the listening socket, and then the connections. */
function connectionStats({ clock, clients: { connections }, host, port, startedAtMs }: StatsSources): Stat[] {
  const listenAddress = `tcp:${hostAndPort(host, port)}`;
  const stats: Stat[] = [
    ['0:addr', listenAddress],
    ['0:state', 'conn_listening'],
    ['0:secs_since_last_cmd', Math.floor((clock.monotonicMs() - startedAtMs) / 1000)],
  ];
  for (const { id, remoteAddress, activity, nowMs } of [...connections].slice(0, CONNECTIONS_LISTED_MAX)) {
    stats.push([`${id}:addr`, `tcp:${remoteAddress}`]);
    stats.push([`${id}:listen_addr`, listenAddress]);
    stats.push([`${id}:state`, CONNECTION_STATES[activity]]);
    stats.push([`${id}:secs_since_last_cmd`, Math.max(0, Math.floor((clock.wallMs() - nowMs) / 1000))]);
  }
  return stats;
}
