import { RaftkvError } from '../../base/errors.ts';
import type { ClientSettings, Connection } from './connection.ts';
import { KeyOrder, type Ordered, READS } from './key-order.ts';
import { createLanes, type Lane } from './lanes.ts';
import { type Numbered, OpenCalls } from './open-calls.ts';
import {
  NOT_DONE,
  NOT_DONE_HERE,
  noTransactions,
  notDone,
  OUT_OF_TURN,
  OUTCOME_UNKNOWN,
  outcomeUnknown,
  REFUSED,
} from './outcomes.ts';
import type { Reply } from './reply-reader.ts';
import { createClusterCheck } from './same-cluster.ts';

/**
 * What a request does to the store, and so whether it may be resent without a session when its outcome is unknown:
 * `read` always; `repeatable` because twice in a row has the effect of once; `once` never.
 */
export type Effect = 'read' | 'repeatable' | 'once';

interface SenderSettings extends ClientSettings {
  /** Whether writes are to have a session, in which each takes effect once. It costs a write of its own. */
  readonly hasSession: boolean;
}

/** What is special about a request of several lines. */
export interface Shape {
  /** The last line of the reply, if others come before it. A refusal ends the reply, too. */
  readonly lastLine?: RegExp;
  /** Where in the request the number of a write goes, if not before all of it. Only transactions have this. */
  readonly numberAt?: number;
}

export interface Sender {
  /**
   * Sends a request about `keys`. It takes effect behind all earlier ones about the same keys; without a session,
   * unless a node dies with one of them.
   * @throws RaftkvError NOT_DONE, OUTCOME_UNKNOWN, REQUEST_REFUSED, ACCESS_REFUSED
   */
  send(keys: readonly string[], bytes: Buffer, effect: Effect, shape?: Shape): Promise<Reply>;
  close(): void;
}

interface Call extends Ordered<Call>, Numbered {
  readonly bytes: Buffer;
  readonly effect: Effect;
  readonly shape: Shape;
  /** The connection whose reply counts; null while the call waits for one. */
  at: Connection<Call> | null;
  /** It was sent, and what became of it is not known. */
  isUncertain: boolean;
  readonly resolve: (reply: Reply) => void;
  readonly reject: (error: RaftkvError) => void;
  readonly cancelTimeout: () => void;
}

/** For how long a closed client waits until its session has ended. Otherwise it ends by itself within an hour. */
const CLOSE_MS_MAX = 1000;
/**
 * So often does a client without a session ask for one, if it writes. A new cluster has sessions soon after it has
 * begun to serve, and another one when an upgrade has ended or the disks have room again.
 */
const ASK_INTERVAL_MS = 1_000;

const ONE_LINE: Shape = {};
const isTransaction = ({ shape }: Call) => shape.numberAt !== undefined;

/**
 * Sends requests to one node at a time, because every node serves every key, and goes on with the next node if that
 * one dies or is silent. Then it sends all requests again that have no answer. In a session, each write takes effect
 * once all the same. Without one, because the cluster has none, a write whose outcome is unknown is sent again only if
 * its `Effect` allows it.
 *
 * Reads have a connection of their own. A node answers each connection in order, so a read behind a write would wait
 * until the write is on the disks. Only a read that has to see a write that is under way goes behind it.
 */
export function createSender(settings: SenderSettings, check = createClusterCheck(settings)): Sender {
  const { clock, timeoutMs } = settings;
  /** In the order of `send`. */
  const calls = new Set<Call>();
  const order = new KeyOrder<Call>();
  const open = new OpenCalls<Call>();
  /** Changes with the connection that carries writes: they have no order over two of them. */
  let writeWay = READS + 1;
  let isClosed = false;
  let cancelAsk = () => {};

  /** Later calls of the same keys need not wait for `call` any more. */
  const release = (call: Call) => {
    for (const next of order.leave(call)) transmit(next);
  };
  const end = (call: Call) => {
    call.cancelTimeout();
    calls.delete(call);
    lanes.writes?.held.delete(call);
    if (call.isRead) open.settle(call);
    release(call);
  };
  /** @param refusal why nothing was done, if that is known */
  const failCall = (call: Call, what: string, refusal: RaftkvError = notDone(what)) => {
    end(call);
    open.next((other) => calls.has(other));
    const mayTakeEffect = call.at !== null || call.isUncertain || open.has(call);
    const isUnknown = call.effect !== 'read' && mayTakeEffect;
    call.reject(isUnknown ? outcomeUnknown(what) : refusal);
  };
  const failAll = (fail: (call: Call) => void) => {
    // First, so that none is sent because another one ends.
    for (const call of calls) order.leave(call);
    for (const call of calls) fail(call);
  };
  /** The reply of `call` is lost, or says that the outcome is unknown. */
  const repeatOrFail = (call: Call, why: string) => {
    if (call.effect === 'once' && call.number === 0) {
      failCall(call, why);
      return;
    }
    call.at = null;
    call.isUncertain = true;
  };

  /** Sends a call if it is its turn and there is a connection for it. Otherwise the next connection does. */
  const transmit = (call: Call) => {
    if (call.at !== null || call.keysAwaited > 0 || !calls.has(call)) return;
    const name = call.way === READS ? 'reads' : 'writes';
    const lane = lanes[name];
    if (lane === null) {
      lanes.dial(name);
    } else if (lane.isReady && lane.connection.isOpen) {
      if (clock.monotonicMs() >= lane.askAtMs || (isTransaction(call) && !lane.hasTransactions)) {
        prepare(lane);
      } else if (name === 'reads' || open.session === '') {
        transmitOver(lane, call);
      } else if (call.number === 0) {
        lane.held.add(call);
        transmitHeld(lane);
      }
    }
  };
  const transmitHeld = (lane: Lane<Call>) => {
    for (const call of lane.held) {
      if (!call.isRead && !open.hasRoom) return;
      open.add(call);
      lane.held.delete(call);
      transmitOver(lane, call);
    }
  };
  const transmitOver = ({ connection }: Lane<Call>, call: Call) => {
    const { bytes, number, shape } = call;
    const { numberAt = 0 } = shape;
    if (call.at !== null) call.isUncertain = true;
    call.at = connection;
    if (number === 0) connection.send(call, bytes);
    else
      connection.send(
        call,
        Buffer.concat([bytes.subarray(0, numberAt), Buffer.from(`${number} `), bytes.subarray(numberAt)]),
      );
  };
  const transmitAll = () => {
    for (const call of calls) transmit(call);
  };
  const lanes = createLanes<Call>(settings, check, {
    onConnected(lane) {
      if (lane.name === 'writes' && settings.hasSession) {
        prepare(lane);
        return;
      }
      lane.isReady = true;
      transmitAll();
    },
    onReply(lane, call, reply) {
      if (call === 'session') sessionAnswered(lane, reply.line);
      else if (call === 'begin') beginAnswered(lane, reply.line);
      else if (call !== 'abort') answered(call, reply, lane);
    },
    goesOn: (call, line) =>
      typeof call === 'object' && call.shape.lastLine?.test(line) === false && !REFUSED.test(line),
    onSilent(lane, why) {
      leave(lane, why);
      for (const call of calls) {
        if (call.at !== lane.connection) continue;
        if (call.effect === 'once' && call.number === 0) release(call);
        else repeatOrFail(call, '');
      }
      transmitAll();
    },
    onClosed(lane, why, isRefused) {
      const unanswered = [...calls].filter((call) => call.at === lane.connection);
      // A node may close one connection because it is idle, and serve the other one.
      const isIdle = lane.isReady && unanswered.length === 0 && lanes.reads !== null && lanes.writes !== null;
      if (isIdle) lanes.forget(lane);
      else leave(lane, why);
      for (const call of unanswered) repeatOrFail(call, why);
      if (isRefused) refuseAll(new RaftkvError('ACCESS_REFUSED', why, 'Check the user and the password.'));
      transmitAll();
    },
    onRetry: () => transmitAll(),
    onFault(fault) {
      for (const lane of [lanes.reads, lanes.writes]) if (lane !== null) leave(lane, fault.message);
      refuseAll(fault);
    },
  });
  /**
   * Discards the pending replies of reads that follow a write that must be resent: they would miss that write. Any
   * other reply must be kept, because a repeated read would see the later writes that have been applied meanwhile.
   */
  const repeatReads = () => {
    for (const call of open.values()) if (call.isRead) call.at = null;
  };
  /** Nothing may follow before the answers: a server without transactions or sessions would execute it. */
  const prepare = (lane: Lane<Call>) => {
    lane.isReady = false;
    if (!lane.hasTransactions && transactions().length > 0) lane.connection.send('begin', Buffer.from('begin\r\n'));
    else askForSession(lane);
  };
  const transactions = () => [...new Set([...calls, ...open.values()])].filter(isTransaction);
  const beginAnswered = (lane: Lane<Call>, line: string) => {
    if (lanes.writes !== lane) return;
    const what = `the node answered "${line}" to the \`begin\` of a transaction`;
    if (line === 'OK') {
      lane.hasTransactions = true;
      lane.connection.send('abort', Buffer.from('abort\r\n'));
    } else if (NOT_DONE_HERE.includes(line) || OUTCOME_UNKNOWN.test(line) || transactions().some(mayHaveArrived)) {
      leave(lane, what);
      transmitAll();
      return;
    } else {
      for (const call of transactions()) failCall(call, what, noTransactions(what));
    }
    askForSession(lane);
  };
  const askForSession = (lane: Lane<Call>) => {
    const { session } = open;
    const next = open.next((call) => calls.has(call));
    lane.connection.send('session', Buffer.from(session === '' ? 'session\r\n' : `session ${session} ${next}\r\n`));
  };
  const sessionAnswered = (lane: Lane<Call>, line: string) => {
    if (lanes.writes !== lane) return;
    const what = `the node answered "${line}"`;
    const [, session = '', last = '0'] = /^OK (\S+) (\d+)$/.exec(line) ?? [];
    if (NOT_DONE_HERE.includes(line) || OUTCOME_UNKNOWN.test(line)) {
      leave(lane, what);
      transmitAll();
    } else if (session === '' && !OUT_OF_TURN.includes(line) && [...open.values()].some(isInDoubt)) {
      // The disks are full. The session has not ended, and tells what became of these writes when there is room.
      lanes.lastFailure = what;
      cancelAsk();
      cancelAsk = clock.after(ASK_INTERVAL_MS, () => {
        if (lanes.writes === lane && lane.connection.isOpen) prepare(lane);
      });
    } else if (open.session !== '' && (session === '' || isUsedByOthers(Number(last)))) {
      // A write that may have been applied is never resent, not even a repeatable one: a new session would apply it
      // again, over the writes of other clients.
      writeWay++;
      lane.held.clear();
      for (const call of open.end()) if (isInDoubt(call)) failCall(call, what);
      prepare(lane);
    } else {
      open.session = session;
      lane.askAtMs = session === '' ? clock.monotonicMs() + ASK_INTERVAL_MS : Number.POSITIVE_INFINITY;
      lane.isReady = true;
      for (const call of open.values()) {
        // What was sent of it before never takes effect: the session has gone on without it.
        if (session !== '' && call.number > Number(last)) {
          call.at = null;
          call.isUncertain = false;
        }
        transmitOver(lane, call);
      }
      transmitAll();
    }
  };
  const mayHaveArrived = (call: Call) => call.at !== null || call.isUncertain;
  const isInDoubt = (call: Call) => !call.isRead && calls.has(call) && mayHaveArrived(call);
  /** Whether another copy of this program, such as a clone of its machine, has written in the session. */
  const isUsedByOthers = (last: number) =>
    last > open.last ||
    [...open.values()].some((call) => call.number > 0 && call.number <= last && !mayHaveArrived(call));
  /** Sends nothing more to the node. Replies that it still owes are accepted until their calls have timed out. */
  const leave = (lane: Lane<Call>, why: string) => {
    const { reads, writes } = lanes;
    if (lane !== reads && lane !== writes) return;
    const carriers = new Set([...calls].map((call) => call.at));
    if (writes !== null && open.session === '' && carriers.has(writes.connection)) writeWay++;
    repeatReads();
    // A node may close an idle connection, which is no failure.
    lanes.leave(why, calls.size > 0, carriers, timeoutMs);
  };
  const refuseAll = (refusal: RaftkvError) => failAll((call) => failCall(call, refusal.message, refusal));
  const settle = (call: Call) => {
    if (call.number === 0) return;
    open.settle(call);
    if (lanes.writes?.isReady) transmitHeld(lanes.writes);
  };
  const answered = (call: Call, reply: Reply, lane: Lane<Call>) => {
    const { line } = reply;
    if (!REFUSED.test(line)) {
      if (call.isRead && call.way !== READS && call.at !== lane.connection) return;
      settle(call);
      if (!calls.has(call)) return;
      lanes.succeeded();
      end(call);
      call.resolve(reply);
      return;
    }
    // A call that was given up keeps its place in the session. One that was sent again gets its answer elsewhere.
    if ((call.number === 0 && !calls.has(call)) || call.at !== lane.connection) return;
    const what = `the node answered "${line}"`;
    const goOn = () => {
      if (lanes.writes === lane && lane.isReady) prepare(lane);
    };
    if (OUT_OF_TURN.includes(line)) {
      call.at = null;
      repeatReads();
      goOn();
      transmit(call);
    } else if (OUTCOME_UNKNOWN.test(line)) {
      leave(lane, what);
      repeatOrFail(call, what);
      transmit(call);
    } else if (NOT_DONE_HERE.includes(line)) {
      leave(lane, what);
      call.at = null;
      transmit(call);
    } else {
      // Whether it has used up its number depends on where it was refused.
      if (call.number > 0) {
        open.settle(call);
        goOn();
      }
      if (!calls.has(call)) return;
      if (line === NOT_DONE) {
        call.at = null;
        failCall(call, what);
        return;
      }
      end(call);
      call.reject(new RaftkvError('REQUEST_REFUSED', what));
    }
  };

  return {
    send(keys, bytes, effect, shape = ONE_LINE) {
      return new Promise((resolve, reject) => {
        if (isClosed) {
          reject(notDone('the client is closed'));
          return;
        }
        const cancelTimeout = clock.after(timeoutMs, () => {
          const why = call.keysAwaited > 0 ? 'earlier calls of the same key are under way' : lanes.lastFailure;
          failCall(call, `no answer within ${timeoutMs} ms; ${why}`);
        });
        const state = { at: null, isUncertain: false, way: READS, groups: [], keysAwaited: 0, number: 0 };
        const call: Call = {
          bytes,
          effect,
          shape,
          isRead: effect === 'read',
          resolve,
          reject,
          cancelTimeout,
          ...state,
        };
        calls.add(call);
        order.enter(call, keys, writeWay);
        transmit(call);
      });
    },
    close() {
      isClosed = true;
      cancelAsk();
      failAll((call) => failCall(call, 'the client was closed'));
      const lane = lanes.writes;
      const session = lane?.isReady && open.session !== '' && lane.connection.isOpen ? lane.connection : null;
      lanes.close(session);
      session?.send('session', Buffer.from('session end\r\n'));
      session?.finish(CLOSE_MS_MAX);
    },
  };
}
