import type { Random } from '../../support/random.ts';
import type { SimNode } from '../node.ts';
import type { Plan } from '../plan.ts';
import type { Reply } from '../replies.ts';
import { loginOf, userOf } from '../users.ts';
import type { World } from '../world.ts';
import type { AccessChanges } from './changes.ts';
import { Conversation, isDenial, setOf } from './conversation.ts';
import { KEPT_KEY, loginAs, prefixOf, ROLES, type Role } from './files.ts';

/** The value that another user writes under an edition's prefix once that edition is withdrawn. */
const NEWS = 'news';

/**
 * Clients that use, on every node, the login and the grant that its files have. They keep their connections open, and
 * check that withdrawn access yields nothing, and that a user whom no change concerns is never refused.
 */
export class AccessProbes {
  /** How many requests were sent with withdrawn access to a node whose files still have it. */
  sentToStaleNodes = 0;
  readonly #world: World;
  readonly #plan: Plan;
  readonly #random: Random;
  readonly #nodes: readonly SimNode[];
  readonly #changes: AccessChanges;
  readonly #conversations = new Map<string, Conversation>();
  /** Identifies the current series of rounds. */
  #series = 0;

  constructor(world: World, plan: Plan, random: Random, nodes: readonly SimNode[], changes: AccessChanges) {
    this.#world = world;
    this.#plan = plan;
    this.#random = random;
    this.#nodes = nodes;
    this.#changes = changes;
  }

  begin(): void {
    const series = ++this.#series;
    const next = () =>
      this.#world.after(this.#random.between(0, 2 * this.#plan.timing.electionTimeoutMs), () => {
        if (series !== this.#series) return;
        this.#probeAll();
        next();
      });
    next();
  }

  end(): void {
    this.#series++;
    this.#checkStores();
    for (const conversation of this.#conversations.values()) conversation.close();
  }

  #probeAll(): void {
    this.#checkStores();
    const running = this.#nodes.filter(({ running }) => running !== null);
    for (const node of running) for (const role of ROLES) this.#probe(node, role, this.#changes.editionOn(node));
    for (const edition of new Set(running.map((node) => this.#changes.editionOn(node))))
      if (this.#changes.withdrawalOf(edition) !== null) this.#publishNews(this.#random.pick(running), edition);
  }

  #probe(node: SimNode, role: Role, edition: number): void {
    const who = `the ${role} of edition ${edition} on node ${node.id}`;
    const checkServed = (reply: Reply) => {
      if (role === 'tenant' && isDenial(reply)) this.#world.fail('unchanged access', `${who} got "${reply.line}"`);
    };
    const logIn = (conversation: Conversation) =>
      conversation.send(loginAs(role, edition), (reply) => {
        checkServed(reply);
        if (reply.line !== 'STORED') conversation.close();
      });
    const prefix = prefixOf(edition);
    this.#open(`subscription of ${who}`, node, (conversation) => {
      logIn(conversation);
      conversation.follow(prefix, (line) => {
        if (line === NEWS) this.#fail(edition, `${who} was notified of a write that followed the withdrawal`);
        else if (line.includes('ERROR')) conversation.close();
      });
    });
    const conversation = this.#open(who, node, logIn);
    const withdrawal = this.#changes.withdrawalOf(edition);
    const isLongPause = (node.incarnation?.currentPauseMs ?? 0) > this.#plan.timing.electionTimeoutMs;
    const isNoticed = withdrawal !== null && (isLongPause || this.#world.nowMs > withdrawal.noticedAtMs);
    // A read that a node has admitted ends with its user's login, but not with a grant.
    const isReadRefused = role === 'guest' ? withdrawal !== null : isNoticed;
    const kind = this.#random.pick(['write', 'write', 'read', 'kept'] as const);
    this.#world.trace(() => `${who}: ${kind}, withdrawn ${withdrawal !== null}, noticed ${isNoticed}`);
    if (withdrawal !== null && kind !== 'kept') this.sentToStaleNodes++;
    if (kind === 'kept') conversation.send(setOf(KEPT_KEY, role), checkServed);
    else if (kind === 'write') conversation.send(setOf(`${prefix}${isNoticed ? 'late' : 'early'}`, `${node.id}`));
    else
      conversation.send(`get ${prefix}${NEWS}\r\n`, ({ line }) => {
        if (line === 'END' && isReadRefused) this.#fail(edition, `${who} has read after the withdrawal`);
      });
  }

  /** Returns the open connection of this name, or a new one. */
  #open(name: string, node: SimNode, onNew: (conversation: Conversation) => void): Conversation {
    const known = this.#conversations.get(name);
    if (known?.isOpen) return known;
    const conversation = new Conversation(node);
    this.#conversations.set(name, conversation);
    onNew(conversation);
    return conversation;
  }

  #publishNews(node: SimNode, edition: number): void {
    const conversation = this.#open(`publisher on node ${node.id}`, node, (each) => each.send(loginOf(userOf(0))));
    conversation.send(setOf(`${prefixOf(edition)}${NEWS}`, NEWS));
  }

  /** A write can take effect although its connection was closed before the reply. */
  #checkStores(): void {
    for (let edition = 0; edition < this.#changes.edition; edition++) {
      if (this.#changes.withdrawalOf(edition) === null) continue;
      for (const { running } of this.#nodes) {
        const item = running?.replica.get(`${prefixOf(edition)}late`);
        if (item !== undefined) this.#fail(edition, `node ${item.value} has accepted a write of edition ${edition}`);
      }
    }
  }

  #fail(edition: number, message: string): void {
    if (this.#changes.withdrawalOf(edition) !== null) this.#world.fail('withdrawn access', message);
  }
}
