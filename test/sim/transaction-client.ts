import { SUM_DOWN_FLAGS, SUM_UP_FLAGS } from '../../src/kv/operations/bound.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import type { Command } from '../kv/harness.ts';
import type { Random } from '../support/random.ts';
import { type Ledger, lineOf, type Transaction } from './ledger.ts';
import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import { isOutcomeUnknown, isRefused, type Reply, ReplyReader } from './replies.ts';
import type { NodeSocket } from './socket.ts';
import type { World } from './world.ts';

const ACCOUNTS = ['account0', 'account1', 'account2', 'account3', 'account4'];
const READ = `gets ${ACCOUNTS.join(' ')}\r\n`;
const TRANSACTIONS_MAX = 150;

interface PendingRequest {
  readonly call: number;
  readonly kind: 'read' | 'begin' | 'commit' | 'session' | 'line';
}

/**
 * A client that transfers amounts between accounts in transactions. In a session, it retries each transaction on any
 * node until it gets a reply; without a session, it leaves the outcome unknown. A node that the client has left may
 * still execute the requests it received.
 */
export class TransactionClient {
  readonly #id: number;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #ledger: Ledger;
  readonly #usesSession: boolean;
  #nodeAt: number;
  #socket: NodeSocket | null = null;
  #reader = new ReplyReader();
  #pending: PendingRequest[] = [];
  /** The lines of the `commit` reply received so far. */
  #lines: string[] = [];
  /** The number of the current connection or pause. Callbacks from earlier ones are ignored. */
  #generation = 0;
  #finishing = false;
  /** The name of the session; empty if there is none. */
  #session = '';
  /** The sequence number of the session's next or pending write. */
  #number = 1;
  #open: Transaction | null = null;
  #count = 0;
  /** The receipt of the last transaction, if it was committed. */
  #lastReceipt = '';
  /** The balances most recently read. */
  #balances = new Map<string, { readonly value: string; readonly unique: number | null }>();

  constructor(id: number, world: World, plan: Plan, random: Random, nodes: readonly SimNode[], ledger: Ledger) {
    this.#id = id;
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#ledger = ledger;
    this.#usesSession = random.chance(0.6);
    this.#nodeAt = random.below(nodes.length);
  }

  begin(): void {
    const generation = ++this.#generation;
    this.#world.after(this.#random.skewed(0, this.#plan.thinkMs * 4), () => {
      if (generation === this.#generation) this.#work();
    });
  }

  /** Stops sending requests. Those in flight may still get replies. */
  finish(): void {
    this.#finishing = true;
  }

  /** Records a pending transaction in the ledger with an unknown outcome. */
  end(): void {
    this.#finishing = true;
    this.#disconnect();
    if (this.#open !== null) this.#close(null);
  }

  #work(): void {
    if (this.#finishing && this.#open === null) return;
    if (this.#ledger.length >= TRANSACTIONS_MAX) return;
    if (this.#socket === null) this.#connect();
    else this.#transact();
  }

  #connect(): void {
    this.#reader = new ReplyReader();
    const node = this.#nodes[this.#nodeAt];
    const socket = node?.connect(
      {
        onBytes: (bytes) => {
          if (this.#socket === socket) this.#handleBytes(bytes);
        },
        onClosed: () => {
          if (this.#socket === socket) this.#failOver('connection closed');
        },
      },
      this.#id,
    );
    this.#socket = socket ?? null;
    if (this.#socket === null) {
      this.#failOver('connection refused');
      return;
    }
    // After the first of these commands on a connection, nothing may be sent until its reply arrives.
    if (this.#usesSession) {
      this.#send('session', this.#session === '' ? 'session\r\n' : `session ${this.#session} ${this.#number}\r\n`);
    } else this.#send('begin', 'begin\r\n');
    this.#startTimeout();
  }

  #transact(): void {
    this.#open ??= this.#generate();
    if (this.#random.chance(0.5)) this.#send('read', READ);
    const lines = this.#open.commands.map(lineOf).join('');
    this.#send('line', 'begin\r\n');
    this.#send('commit', `${lines}${this.#session === '' ? '' : `${this.#number} `}commit\r\n`);
    if (this.#random.chance(0.7)) this.#send('read', READ);
    this.#startTimeout();
  }

  #send(kind: PendingRequest['kind'], text: string): void {
    this.#pending.push({ kind, call: this.#world.nextTimestamp() });
    this.#world.trace(() => `t${this.#id}→${this.#nodes[this.#nodeAt]?.id}: ${text.replaceAll('\r\n', '⏎')}`);
    this.#socket?.send(Buffer.from(text, 'latin1'));
  }

  #startTimeout(): void {
    const generation = ++this.#generation;
    this.#world.after(this.#plan.clientTimeoutMs, () => {
      if (generation === this.#generation) this.#failOver('timed out');
    });
  }

  #generate(): Transaction {
    const receipt = `receipt${this.#id}.${++this.#count}`;
    const commands = [...this.#generateTransfer(), { op: Op.put, key: receipt, value: 'paid' }];
    if (this.#lastReceipt !== '') commands.push({ op: Op.delete, key: this.#lastReceipt });
    const [first, ...rest] = commands;
    const isMixed = first !== undefined && this.#random.chance(0.5);
    return {
      client: this.#id,
      receipt,
      commands: isMixed ? [...rest, first] : commands,
      call: this.#world.nextTimestamp(),
    };
  }

  #generateTransfer(): Command[] {
    const missing = ACCOUNTS.filter((key) => !this.#balances.has(key));
    if (missing.length > 0) return missing.map((key) => ({ op: Op.add, key, value: '1000' }));
    const from = this.#random.pick(ACCOUNTS);
    const to = this.#random.pick(ACCOUNTS.filter((key) => key !== from));
    const amount = 1 + this.#random.below(9);
    const uniqueOf = (key: string) => BigInt(this.#balances.get(key)?.unique ?? 0);
    const balanceOf = (key: string) => Number(this.#balances.get(key)?.value ?? 0);
    const unconditional = [
      { op: Op.decr, key: from, arg: BigInt(amount) },
      { op: Op.incr, key: to, arg: BigInt(amount) },
    ];
    // The result is often exactly at its bound, or just beyond it.
    const margin = () => amount - 1 + this.#random.below(4);
    const bounded = (key: string, flags: number, bound: number) => ({
      op: Op.boundedSum,
      key,
      flags,
      arg: BigInt(amount),
      value: `${bound}`,
    });
    const sums = [
      bounded(from, SUM_DOWN_FLAGS, Math.max(0, balanceOf(from) - margin())),
      bounded(to, SUM_UP_FLAGS, balanceOf(to) + margin()),
    ];
    switch (this.#random.below(6)) {
      case 0:
        return [...unconditional, { op: Op.check, key: from, arg: uniqueOf(from) }];
      case 1:
        return [
          { op: Op.cas, key: from, value: `${balanceOf(from) - amount}`, arg: uniqueOf(from) },
          { op: Op.cas, key: to, value: `${balanceOf(to) + amount}`, arg: uniqueOf(to) },
        ];
      case 2:
        return sums;
      case 3:
        // The conflict must win although it comes after the bound.
        return [...sums, { op: Op.check, key: from, arg: uniqueOf(from) }];
      default:
        return unconditional;
    }
  }

  #handleBytes(bytes: Buffer): void {
    this.#world.hashBytes(bytes);
    this.#reader.append(bytes);
    for (let reply = this.#reader.next(); reply !== null; reply = this.#reader.next()) {
      const [pending] = this.#pending;
      if (pending === undefined) {
        this.#world.fail('protocol conformance', `client ${this.#id}: ${reply.line} without a request`);
        return;
      }
      this.#world.trace(() => `t${this.#id}: ${reply.line} ← ${pending.kind}`);
      if (pending.kind === 'commit' && !this.#isComplete(reply.line)) continue;
      this.#pending.shift();
      if (!this.#handleReply(pending, reply)) return;
    }
    if (this.#pending.length === 0) this.begin();
  }

  #isComplete(line: string): boolean {
    this.#lines.push(line);
    return /^(COMMITTED|NOT_COMMITTED|SERVER_ERROR|CLIENT_ERROR|ERROR)\b/.test(line);
  }

  /** Handles a reply. Returns false if no more replies are expected on this connection. */
  #handleReply({ kind, call }: PendingRequest, reply: Reply): boolean {
    if (isOutcomeUnknown(reply) || isRefused(reply) || reply.line.startsWith('SERVER_ERROR no ')) {
      // A rejected write is known to have had no effect. After any other error, the outcome is unknown.
      if (kind === 'commit' && this.#session === '') this.#close(isRefused(reply) ? this.#lines : null);
      this.#failOver(reply.line);
      return false;
    }
    switch (kind) {
      case 'read':
        this.#balances = new Map(reply.items.map((item) => [item.key, item]));
        this.#ledger.read({ client: this.#id, keys: ACCOUNTS, items: reply.items, call });
        return true;
      case 'session':
        return this.#beginSession(reply.line);
      case 'begin':
        this.#expectReply('OK', reply.line);
        this.#send('line', 'abort\r\n');
        return true;
      case 'line':
        this.#expectReply('OK', reply.line);
        return true;
      case 'commit':
        return this.#committed(reply.line);
    }
  }

  #beginSession(line: string): boolean {
    const [, session, last] = /^OK ([0-9a-f]+-\d+) (\d+)$/.exec(line) ?? [];
    if (session === undefined) {
      if (line.startsWith('SERVER_ERROR session ended')) this.#loseSession();
      else this.#expectReply('OK', line);
      return false;
    }
    if (Number(last) > this.#number) this.#expectReply(`at most ${this.#number}`, line);
    this.#session = session;
    this.#send('begin', 'begin\r\n');
    return true;
  }

  #committed(line: string): boolean {
    if (line.startsWith('SERVER_ERROR session moved')) {
      this.#failOver(line);
      return false;
    }
    if (line.startsWith('SERVER_ERROR session ended')) {
      this.#loseSession();
      return false;
    }
    if (!/^(NOT_)?COMMITTED /.test(line)) this.#expectReply('an outcome', line);
    if (this.#session !== '') this.#number++;
    this.#close(this.#lines);
    return true;
  }

  /** Handles the end of the session, which leaves the outcome of its pending write unknown. */
  #loseSession(): void {
    this.#session = '';
    this.#number = 1;
    if (this.#open !== null) this.#close(null);
    this.#failOver('lost its session');
  }

  /** Finishes the pending transaction. */
  #close(reply: readonly string[] | null): void {
    if (this.#open === null) return;
    this.#ledger.end(this.#open, reply);
    this.#lastReceipt = reply?.at(-1)?.startsWith('COMMITTED') === true ? this.#open.receipt : '';
    this.#open = null;
    this.#lines = [];
  }

  #expectReply(expected: string, line: string): void {
    if (line === expected) return;
    this.#world.fail('transaction replies', `client ${this.#id}: ${line} instead of ${expected}`);
  }

  #failOver(why: string): void {
    this.#world.trace(() => `t${this.#id}: ${why}`);
    this.#disconnect();
    if (this.#session === '' && this.#open !== null) this.#close(null);
    this.#nodeAt = (this.#nodeAt + 1) % this.#nodes.length;
    this.begin();
  }

  #disconnect(): void {
    this.#generation++;
    // The node may still read what was sent before, however late.
    if (this.#random.chance(0.7)) this.#socket?.halfClose();
    else this.#socket?.abort();
    this.#socket = null;
    this.#pending = [];
    this.#lines = [];
  }
}
