import { connect as connectTcp, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { hostAndPort } from '../../base/addresses.ts';
import type { Clock } from '../../base/clock.ts';
import type { RaftkvError } from '../../base/errors.ts';
import { NODE_STOPPED } from './outcomes.ts';
import { createReplyReader, type Reply } from './reply-reader.ts';

export interface NodeAddress {
  readonly host: string;
  readonly port: number;
}

/** Receives a client's connection events. Nodes are given as `host:port`. */
export interface ClientObserver {
  /** The client has connected to a node to which it had no connection. */
  onConnect(node: string): void;
  /** The client has connected to `to` after losing `from`. */
  onFailover(from: string, to: string, reason: string): void;
  /** A node is unreachable, refuses the login, or belongs to another cluster. The client keeps retrying. */
  onError(error: RaftkvError): void;
}

/** How a client reaches the nodes of its cluster. */
export interface ClientSettings {
  readonly nodes: readonly NodeAddress[];
  readonly tls: ConnectionOptions | null;
  /** `user password`, or null for none. It is sent only to nodes that require a login. */
  readonly login: string | null;
  /** A node that sends nothing for this time, although it owes a reply, is taken for dead. */
  readonly silenceMsMax: number;
  /** How long a call may take, with all nodes that it tries. */
  readonly timeoutMs: number;
  readonly clock: Clock;
  /** In [0, 1). Chooses the first node. */
  readonly random: () => number;
  readonly observer?: ClientObserver;
  /** The network of a simulation; that of the system by default. */
  readonly dial?: (address: NodeAddress) => Socket;
}

/**
 * What a connection reports, in this order: at most once `onReady`,
 * then replies, at most once `onSilent`, once `onClosed`.
 */
interface ConnectionEvents<Request> {
  /** `cluster` names the cluster of the node; empty for an older node, and for one that has not joined yet. */
  onReady(cluster: string): void;
  onReply(request: Request, reply: Reply): void;
  /** Gets each line of a reply. Returns whether the reply goes on behind it: `onReply` gets only the last line. */
  hasMoreLines?(request: Request, reply: Reply): boolean;
  /** The node owes a reply and is silent. The connection stays open, because the reply may still come. */
  onSilent(why: string): void;
  /**
   * `why` names the node. `refusal` is what the node answered to the login, if that is why. Requests without a reply
   * get none.
   */
  onClosed(why: string, refusal: string | null): void;
}

export interface Connection<Request> {
  /** False once the node has ended the connection, before `onClosed`: it would not answer any more. */
  readonly isOpen: boolean;
  /**
   * Only after `onReady`, and while `isOpen`. Requests may follow each other without waiting for replies, which come in
   * the same order.
   */
  send(request: Request, bytes: Buffer): void;
  /** Closes the connection when all replies have arrived, and at the latest after `limitMs`. */
  finish(limitMs: number): void;
  destroy(): void;
  /** The same; `onClosed` then gets this reason. */
  fail(why: string): void;
}

/**
 * The system then asks a silent node whether it is there: one whose
 * machine is gone never says so, and a stream of changes may be silent.
 */
const PROBE_AFTER_MS = 10_000;
/** Answered requests that stay in the queue, because removing each by itself would move all others. */
const ANSWERED_KEPT_MAX = 1024;
/** Asks the node to say when it stops, and which cluster it belongs to. Older nodes answer it, too. */
const GREETING = 'mn notice\r\n';
const GREETED = /^MN(?: ([0-9a-f]+))?$/;
/**
 * The reply to the greeting from a node that requires a login. The password is sent only after this reply: a login is
 * a `set`, so any other node would store the password as an item.
 */
const LOGIN_REQUIRED = 'CLIENT_ERROR unauthenticated';

/**
 * Opens a connection to one node. Before it is ready, the node has answered the greeting: a node with too many
 * connections accepts a connection and closes it, and a request that was sent blindly would have an unknown outcome.
 */
export function openConnection<Request>(
  address: NodeAddress,
  { tls, login, silenceMsMax, clock, dial }: ClientSettings,
  events: ConnectionEvents<Request>,
): Connection<Request> {
  const socket = dial?.(address) ?? (tls === null ? connectTcp(address) : connectTls({ ...tls, ...address }));
  const place = hostAndPort(address.host, address.port);
  const readReplies = createReplyReader();
  /** Requests without a reply, oldest first, from `firstUnanswered` on. */
  let requests: Request[] = [];
  let firstUnanswered = 0;
  let hasSentLogin = false;
  let isReady = false;
  let isFinishing = false;
  let why = 'the node closed the connection';
  let refusal: string | null = null;
  let silentSinceMs = clock.monotonicMs();
  let cancelSilence: (() => void) | null = null;
  let cancelFinish: (() => void) | null = null;

  const owesReply = () => !isReady || firstUnanswered < requests.length;
  const fail = (reason: string) => {
    why = reason;
    socket.destroy();
  };
  const watchSilence = () => {
    cancelSilence = clock.after(silentSinceMs + silenceMsMax - clock.monotonicMs(), () => {
      cancelSilence = null;
      if (!owesReply()) return;
      if (clock.monotonicMs() < silentSinceMs + silenceMsMax) watchSilence();
      else if (isReady) events.onSilent(`${place} does not answer`);
      else fail(`no answer within ${silenceMsMax} ms`);
    });
  };
  const parse = (chunk: Buffer): Reply[] => {
    try {
      return readReplies(chunk);
    } catch (error) {
      fail(error instanceof Error ? error.message : String(error));
      return [];
    }
  };
  const greet = ({ line }: Reply) => {
    if (line === LOGIN_REQUIRED && login !== null && !hasSentLogin) {
      hasSentLogin = true;
      socket.write(`set login 0 0 ${Buffer.byteLength(login)}\r\n${login}\r\n${GREETING}`);
      return;
    }
    if (line === 'STORED' && hasSentLogin) return;
    const greeted = GREETED.exec(line);
    if (greeted === null) {
      if (line.startsWith('CLIENT_ERROR')) refusal = line;
      fail(`the node answered "${line}"`);
      return;
    }
    isReady = true;
    events.onReady(greeted[1] ?? '');
  };
  const take = (reply: Reply) => {
    if (!isReady) {
      greet(reply);
      return;
    }
    if (reply.line === NODE_STOPPED) {
      const refused = requests.slice(firstUnanswered);
      requests = [];
      firstUnanswered = 0;
      fail('the node has stopped');
      for (const request of refused) events.onReply(request, reply);
      return;
    }
    const request = requests[firstUnanswered];
    if (request === undefined) {
      fail(`the node sent "${reply.line}" without a request`);
      return;
    }
    if (events.hasMoreLines?.(request, reply)) return;
    firstUnanswered++;
    if (firstUnanswered === requests.length || firstUnanswered === ANSWERED_KEPT_MAX) {
      requests = requests.slice(firstUnanswered);
      firstUnanswered = 0;
    }
    events.onReply(request, reply);
  };

  socket.setNoDelay(true);
  socket.once('connect', () => socket.setKeepAlive(true, PROBE_AFTER_MS));
  socket.on('data', (chunk) => {
    silentSinceMs = clock.monotonicMs();
    for (const reply of parse(chunk)) {
      if (socket.destroyed) return;
      take(reply);
    }
    if (isFinishing && !owesReply()) socket.destroy();
  });
  socket.on('error', (error) => {
    why = error.message;
  });
  socket.on('close', () => {
    cancelSilence?.();
    cancelFinish?.();
    events.onClosed(`${place}: ${why}`, refusal);
  });
  // The socket keeps this until it is connected.
  socket.write(GREETING);
  watchSilence();

  return {
    get isOpen() {
      return !socket.destroyed && !socket.readableEnded;
    },
    send(request, bytes) {
      if (!owesReply()) silentSinceMs = clock.monotonicMs();
      requests.push(request);
      // One system call for all requests of a tick doubles the throughput of many small ones.
      if (socket.writableCorked === 0) {
        socket.cork();
        process.nextTick(() => socket.uncork());
      }
      socket.write(bytes);
      if (cancelSilence === null) watchSilence();
    },
    finish(limitMs) {
      isFinishing = true;
      if (owesReply()) cancelFinish = clock.after(limitMs, () => socket.destroy());
      else socket.destroy();
    },
    destroy: () => socket.destroy(),
    fail,
  };
}
