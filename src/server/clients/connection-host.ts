import { createRateLimitedLog } from '../../base/logger.ts';
import { HttpParser } from '../../http/parser.ts';
import { TOO_MANY_CLIENTS } from '../../http/replies.ts';
import { BinaryParser } from '../../memcached/binary-parser.ts';
import type { Stat } from '../../memcached/items.ts';
import { SaslParser, TextLoginParser } from '../../memcached/login.ts';
import { Output } from '../../memcached/output.ts';
import { RequestParser } from '../../memcached/parser.ts';
import { TOO_MANY_CONNECTIONS } from '../../memcached/replies.ts';
import type { Replica } from '../../replica/replica.ts';
import type { Credentials } from '../access/credentials.ts';
import { FlushGuard } from '../access/flush-guard.ts';
import { createDoorkeeper, type HttpAccess } from '../access/http-access.ts';
import { Followers } from '../followers/followers.ts';
import { writeAnswer } from '../requests/answers.ts';
import { writeBinaryAnswer } from '../requests/binary-answers.ts';
import { BINARY_FAILURES, HTTP_FAILURES, TEXT_FAILURES } from '../requests/failures.ts';
import { writeHttpAnswer } from '../requests/http-answers.ts';
import { newCounters, SlotPool } from '../requests/slots.ts';
import type { ClientLimits } from '../sharing/limits.ts';
import { LongCommands } from '../sharing/long-commands.ts';
import { LongWrites } from '../sharing/long-writes.ts';
import { type Holder, PortMemory } from '../sharing/memory.ts';
import { PrefixCounts } from '../sharing/prefix-counts.ts';
import type { ListenerOptions } from './listener.ts';
import { Watchers } from './watchers.ts';

export interface ClientPortOptions extends Omit<ListenerOptions, 'portName' | 'setting' | 'backlog'> {
  readonly replica: Replica;
  /** The name of the cluster, for `stats raftkv`. The CLI compares it with its configuration. */
  readonly cluster?: string;
  /** The program's own version, for stats. */
  readonly version: string;
  /** The capacity of the store, for stats. */
  readonly storeBytesMax: number;
  /** Whether `flush_all` is allowed. True by default. */
  readonly flushEnabled?: boolean;
  /** The users of the port; null or absent if no login is needed. */
  readonly credentials?: Credentials | null;
  /** Null or absent: no HTTP. */
  readonly http?: (HttpAccess & { readonly host: string; readonly port: number }) | null;
  /** Limits that differ from the defaults. */
  readonly limits?: Partial<ClientLimits>;
}

/** Some 500 µs. */
const REQUESTS_PER_LOOK = 256;
/** A head takes many times as long to read as a line. Fifty clients may each send a thousand at once. */
const HTTP_REQUESTS_PER_LOOK = 16;

const TOO_MUCH_HELD = 'too much memory is held for clients; closed the connections that held the most for the longest';

/** The state that the connections of a port share. */
export function createSharedState(options: ClientPortOptions, limits: ClientLimits, holders: Iterable<Holder>) {
  const { clock, replica } = options;
  const counters = newCounters();
  const rateLimitedLog = createRateLimitedLog(clock, options.logger);
  const memory = new PortMemory(limits.heldBytesMax, clock, holders, (closed) => {
    counters.memory_kicks += closed;
    rateLimitedLog.warn('memory', new Error(TOO_MUCH_HELD), { closed, heldBytesMax: limits.heldBytesMax });
  });
  const watchers = new Watchers(replica, limits, counters);
  const followers = new Followers(replica, clock, memory);
  const prefixes = new PrefixCounts();
  const credentials = options.credentials ?? null;
  const checkPassword = (user: string, password: string) => {
    const isAccepted = credentials?.accept(user, password) === true;
    counters.auth_cmds++;
    if (!isAccepted) counters.auth_errors++;
    return isAccepted;
  };
  const parser = new RequestParser(limits);
  const binaryParser = new BinaryParser(limits);
  const access = options.http ?? { ownHost: options.host, origins: [] };
  const doorkeeper = createDoorkeeper(access, credentials, counters);
  const longWrites = new LongWrites(replica, limits.longWriteBytesMax, () => memory.isTight);
  return {
    clock,
    replica,
    limits,
    counters,
    /** The protocol of a connection, unless its first byte begins the binary one. */
    text: {
      parser,
      login: credentials && new TextLoginParser(parser, checkPassword),
      writeAnswer,
      failures: TEXT_FAILURES,
      tooMany: TOO_MANY_CONNECTIONS,
      requestsPerLook: REQUESTS_PER_LOOK,
    },
    binary: {
      parser: binaryParser,
      login: credentials && new SaslParser(binaryParser, checkPassword),
      writeAnswer: writeBinaryAnswer,
      failures: BINARY_FAILURES,
      tooMany: TOO_MANY_CONNECTIONS,
      requestsPerLook: REQUESTS_PER_LOOK,
    },
    http: {
      parser: new HttpParser(limits, doorkeeper, () => clock.wallMs()),
      login: null,
      writeAnswer: writeHttpAnswer,
      failures: HTTP_FAILURES,
      tooMany: TOO_MANY_CLIENTS,
      requestsPerLook: HTTP_REQUESTS_PER_LOOK,
    },
    /** Holds the replies of the one connection that is being served. */
    output: new Output(),
    watchers,
    followers,
    prefixes,
    flushGuard: new FlushGuard(options.flushEnabled ?? true, options.logger, rateLimitedLog),
    slots: new SlotPool(replica, memory, longWrites),
    memory,
    longWork: replica.longWork,
    longWrites,
    longCommands: new LongCommands(replica, limits),
  };
}

/** What a connection needs of its port. */
export interface ConnectionHost<Connection> extends ReturnType<typeof createSharedState> {
  /** Calls `serve` at the end of the present callback. */
  serveSoon(connection: Connection): void;
  stats(subject: string): readonly Stat[] | Buffer;
  /** The client has sent something or, if clients have to log in, has logged in. */
  proven(connection: Connection): void;
  closed(connection: Connection): void;
}
