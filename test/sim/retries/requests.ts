import { checkPartitioned, type Operation } from '../../support/linearizability/checker.ts';
import type { Random } from '../../support/random.ts';
import type { SimNode } from '../node.ts';
import type { World } from '../world.ts';
import { type Faults, MINUTE_MS } from './faults.ts';
import { HttpConnection, type HttpRequest, type HttpResponse, type Transmission } from './http.ts';
import { type Input, itemModel } from './model.ts';

/** The promised ten minutes, less the time that a copy needs to reach its node. */
const WINDOW_MS = 10 * MINUTE_MS - 100;
const FINAL_STATUSES = [200, 204, 404, 409, 412, 507];
/** A waiter looks for the result of another copy every five seconds. */
const WAITER_NOTICE_MS = 8_000;
export const HELD_INPUT_BYTES_MAX = 1024;
/** An item that always exists, so that a request that waits for it delays the rest of its connection. */
export const HELD_KEY = 'held';
/** Long enough for several epochs of the records. */
export const LOAD_MS = 90_000;
/** Together, these keep a socket paused and never empty, and delay each request by about three seconds. */
const PIPELINE = { depth: 6, waitMs: 400 };

type OnFinal = (response: HttpResponse | null) => void;

interface Call {
  readonly input: Input;
  readonly request: HttpRequest;
  readonly call: number;
  readonly firstSentAtMs: number;
  /** The first final response, whether or not the client noticed it. */
  outcome?: { readonly response: HttpResponse; readonly timestamp: number; readonly atMs: number };
  /** Null once the client has noticed a final response. */
  onDone: ((response: HttpResponse) => void) | null;
}

/** Sends each request as a careless client would, in many copies, and checks every response that any copy gets. */
export class Requests {
  readonly counts: Record<string, number> = {};
  /** Whether the table of records is so small that it may be full. */
  mayBeFull = false;
  readonly #world: World;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #faults: Faults;
  readonly #calls: Call[] = [];
  readonly #idleConnections = new Map<SimNode, HttpConnection[]>();
  readonly #busyConnections = new Map<SimNode, HttpConnection>();

  constructor(world: World, random: Random, nodes: readonly SimNode[], faults: Faults) {
    this.#world = world;
    this.#random = random;
    this.#nodes = nodes;
    this.#faults = faults;
  }

  /** Reads once. `onDone` is not called if that fails. */
  read(key: string, onDone: (response: HttpResponse) => void = () => {}): void {
    const call = this.#begin({ kind: 'read', key }, { method: 'GET', target: `/items/${key}` }, onDone);
    this.#send(call, this.#random.pick(this.#nodes), (response) => response && onDone(response));
  }

  /** Adds a request ID to `request.target`, which must have a query, and retries for up to ten minutes. */
  write(input: Input, request: HttpRequest, onDone: (response: HttpResponse) => void = () => {}): void {
    const call = this.#begin(
      input,
      { ...request, target: `${request.target}&requestId=${this.#calls.length}` },
      onDone,
    );
    this.#attempt(call);
    // A proxy's retry, and a client that has restarted.
    for (const delayMs of [0, this.#random.between(0, WINDOW_MS), WINDOW_MS])
      if (this.#random.chance(0.25)) this.#world.after(delayMs, () => this.#sendCopy(call, () => {}));
  }

  /** Keeps a pipeline to `node` full for `LOAD_MS`. Copies for that node join it. */
  startPipeline(node: SimNode): void {
    const connection = new HttpConnection(node);
    const endMs = this.#world.nowMs + LOAD_MS;
    const refill = () => {
      if (connection.isOpen && this.#world.nowMs < endMs)
        connection.send(waiterOf(PIPELINE.waitMs, HELD_INPUT_BYTES_MAX), refill);
      else this.#busyConnections.delete(node);
    };
    this.#busyConnections.set(node, connection);
    for (let i = 0; i < PIPELINE.depth; i++) refill();
  }

  /** Each request must take effect once, at a moment before its first final response. Returns false if undecided. */
  checkLinearizability(): boolean {
    const operations = this.#calls.flatMap(({ input, call, outcome }, client): Operation<Input, HttpResponse>[] =>
      input.kind === 'read' && outcome === undefined
        ? []
        : [{ client, input, output: outcome?.response, call, return: outcome?.timestamp ?? Infinity }],
    );
    const result = checkPartitioned(itemModel, operations, ({ key }) => key, { timeLimitMs: Infinity, stepsMax: 1e6 });
    if (result.verdict === 'not-linearizable') {
      const [last, stuck] = [result.longest, result.stuck].map((list) => list.map((each) => JSON.stringify(each)));
      this.#world.fail('one effect', `after\n${last?.join('\n')}\nnone of these can follow:\n${stuck?.join('\n')}`);
    }
    return result.verdict !== 'unknown';
  }

  #begin(input: Input, request: HttpRequest, onDone: Call['onDone']): Call {
    const call = { input, request, onDone, call: this.#world.nextTimestamp(), firstSentAtMs: this.#world.nowMs };
    this.#calls.push(call);
    return call;
  }

  #attempt(call: Call): void {
    if (call.onDone === null || this.#world.nowMs > call.firstSentAtMs + WINDOW_MS) return;
    const isLost = this.#random.chance(0.2);
    this.#sendCopy(call, (response) => {
      const { onDone } = call;
      if (isLost || response === null) return;
      call.onDone = null;
      onDone?.(response);
    });
    const ageMs = this.#world.nowMs - call.firstSentAtMs;
    this.#world.after(this.#random.between(500, 6_000) + ageMs, () => this.#attempt(call));
  }

  #sendCopy(call: Call, onFinal: OnFinal): void {
    const { victim } = this.#faults;
    const node = victim !== null && this.#random.chance(0.3) ? victim : this.#random.pick(this.#nodes);
    // A copy that waits for a lock would stop the pipeline.
    const busy = 'respectsQueue' in call.input ? undefined : this.#busyConnections.get(node);
    if (busy !== undefined) this.#sendOn(busy, call, this.#world.nowMs, onFinal);
    else if (this.#random.chance(0.03)) this.#sendBehindWaiter(call, node, onFinal);
    else if (this.#random.chance(0.05)) this.#sendInPieces(call, node, onFinal);
    else this.#send(call, node, onFinal);
  }

  #send(call: Call, node: SimNode, onFinal: OnFinal): void {
    const idle = this.#idleConnections.get(node) ?? [];
    this.#idleConnections.set(node, idle);
    const reused = this.#random.chance(0.6) ? idle.shift() : undefined;
    const connection = reused?.isOpen ? reused : new HttpConnection(node);
    const isAbandoned = this.#random.chance(0.1);
    const sentAtMs = this.#world.nowMs;
    connection.send(call.request, (response) => {
      if (connection.isOpen && idle.length < 4) idle.push(connection);
      else connection.halfClose();
      if (!isAbandoned && this.#faults.isCalmSince(sentAtMs))
        this.#checkServed(
          call,
          response,
          sentAtMs,
          connection === reused ? 'on an idle connection' : 'on a new connection',
        );
      onFinal(this.#check(call, response));
    });
    if (!isAbandoned) return;
    connection.isOpen = false;
    this.#world.after(this.#random.between(0, 3_000), () => connection.halfClose());
  }

  /** The copy stays in the node's input buffer or, after enough other bytes, in its paused socket. */
  #sendBehindWaiter(call: Call, node: SimNode, onFinal: OnFinal): void {
    const connection = new HttpConnection(node);
    const waitMs = this.#random.pick([3_000, 13 * MINUTE_MS]);
    connection.send(waiterOf(waitMs, this.#random.pick([0, HELD_INPUT_BYTES_MAX])), () => {});
    this.#sendOn(connection, call, null, onFinal);
  }

  /** The rest of the copy is held up by a slow link, or by the full socket of a frozen node. */
  #sendInPieces(call: Call, node: SimNode, onFinal: OnFinal): void {
    const bodyBytes = call.request.body?.length ?? 0;
    const splitsBody = bodyBytes > 0 && this.#random.chance(0.7);
    const delayMs = this.#random.pick([2_000, LOAD_MS, 14 * MINUTE_MS]);
    const completeAtMs = this.#world.nowMs + delayMs;
    const mustBeServed = splitsBody && completeAtMs < call.firstSentAtMs + WINDOW_MS;
    this.#sendOn(new HttpConnection(node), call, mustBeServed ? completeAtMs : null, onFinal, (bytes, send) => {
      const restBytes = 1 + this.#random.below(splitsBody ? bodyBytes : bytes.length - 1);
      send(bytes.subarray(0, -restBytes));
      this.#world.after(delayMs, () => send(bytes.subarray(-restBytes)));
    });
  }

  /** @param dueAtMs from when a healthy cluster owes the copy a final response; null if it may reject the copy */
  #sendOn(connection: HttpConnection, call: Call, dueAtMs: number | null, onFinal: OnFinal, how?: Transmission): void {
    const sentAtMs = this.#world.nowMs;
    const receive = (response: HttpResponse | null) => {
      if (dueAtMs !== null && this.#faults.isCalmSince(sentAtMs))
        this.#checkServed(call, response, dueAtMs, how ? 'in pieces' : 'in a pipeline');
      onFinal(this.#check(call, response));
    };
    connection.send(call.request, receive, how);
  }

  /** Returns the response if it is final. */
  #check(call: Call, response: HttpResponse | null): HttpResponse | null {
    const { request, outcome } = call;
    const reason = response?.status === 503 ? (JSON.parse(response.body).reason ?? '') : '';
    const name = `${request.method} ${response?.status ?? 'broken'} ${reason}`.trim();
    this.counts[name] = (this.counts[name] ?? 0) + 1;
    this.#world.trace(() => `${request.method} ${request.target}: ${JSON.stringify(response)}`);
    if (response === null || response.status === 503 || response.status === 504) return null;
    const first = outcome?.response ?? response;
    if (!FINAL_STATUSES.includes(response.status) || JSON.stringify(first) !== JSON.stringify(response)) {
      const responses = `${JSON.stringify(first)}, and then ${JSON.stringify(response)}`;
      this.#world.fail('one response', `${request.method} ${request.target} got ${responses}`);
    }
    call.outcome ??= { response, timestamp: this.#world.nextTimestamp(), atMs: this.#world.nowMs };
    return response;
  }

  /** A healthy cluster gives every copy a final response, and never keeps it waiting for its own lock. */
  #checkServed({ request, outcome }: Call, response: HttpResponse | null, sentAtMs: number, route: string): void {
    const isFull = this.mayBeFull && response?.body.includes('REQUEST_IDS_FULL') && outcome === undefined;
    const isFinal = response !== null && FINAL_STATUSES.includes(response.status);
    const delayMs = this.#world.nowMs - Math.max(sentAtMs, outcome?.atMs ?? Infinity);
    if ((isFinal || isFull) && delayMs < WAITER_NOTICE_MS) return;
    const message = `${request.method} ${request.target}, sent ${route}, got ${JSON.stringify(response)} from a healthy cluster`;
    this.#world.fail('every copy is served', delayMs > 0 ? `${message}, ${Math.round(delayMs)} ms late` : message);
  }
}

/** A request that delays the rest of its connection. */
function waiterOf(waitMs: number, paddingBytes: number): HttpRequest {
  const headers = { 'if-none-match': '*', padding: 'x'.repeat(paddingBytes) };
  return { method: 'PUT', target: `/items/${HELD_KEY}?waitMs=${waitMs}`, headers, body: 'never' };
}
