import type { KeySelection } from '../../kv/items/mirror-cursor.ts';
import { argumentOf, type ListingRequest } from '../../requests/arguments.ts';
import { Command } from '../../requests/commands.ts';
import type { Request } from '../../requests/request.ts';
import { waitOf } from '../../requests/wait.ts';
import type { Client } from '../access/admission.ts';
import { checkSelection } from '../access/authorization.ts';
import type { User } from '../access/credentials.ts';
import type { Denial } from '../access/denials.ts';
import { QuotaCheck } from '../access/quota-check.ts';
import type { Proposer } from '../requests/proposals.ts';
import type { Protocol } from '../requests/protocol.ts';
import { RequestCopy } from '../requests/request-copy.ts';
import { SharedSubscriptions } from '../streams/shared-subscriptions.ts';
import type { Stream } from '../streams/stream.ts';
import { Subscription } from '../streams/subscribers.ts';
import type { ArrivalBound } from './arrival-bound.ts';
import type { PortServices } from './connection-host.ts';
import { PendingReads } from './pending-reads.ts';
import { ConnectionSession } from './session.ts';
import { ConnectionTransaction } from './transaction.ts';
import type { WaitingAdd } from './waiting-add.ts';

interface ClientConnection {
  readonly protocol: Protocol;
  readonly remoteAddress: string;
  readonly user: User | null;
  readonly arrivalBound: Pick<ArrivalBound, 'epoch'> | null;
  /** Schedules the connection to be served. May be called without `this`. */
  readonly serveSoon: () => void;
  /** Called when the request that should have opened a stream has failed. */
  handleStreamFailure(): void;
}

/** The state that a connection's requests set up for later ones. Command handlers (`handlers.ts`) operate on it. */
export class ClientState implements Client {
  /** Whether the client has sent `mn notice`. */
  wantsShutdownNotice = false;
  /** The last cluster notice sent; null unless the client has sent `mn notice cluster`. */
  #clusterNotice: Buffer | null = null;
  readonly replica: PortServices['replica'];
  readonly counters: PortServices['counters'];
  readonly pendingReads = new PendingReads();
  readonly quotaCheck: QuotaCheck;
  readonly session: ConnectionSession;
  readonly transaction: ConnectionTransaction;
  /** Set while the request at the front of the input is an `add` that waits. */
  waitingAdd: WaitingAdd | null = null;
  #stream: Stream | null = null;
  readonly #connection: ClientConnection;
  readonly #services: PortServices;

  constructor(connection: ClientConnection, services: PortServices) {
    this.#connection = connection;
    this.#services = services;
    this.replica = services.replica;
    this.counters = services.counters;
    this.quotaCheck = new QuotaCheck(this, services.quotas, connection.serveSoon);
    this.session = new ConnectionSession(services.replica, services.commandSplitter);
    this.transaction = new ConnectionTransaction(this, services);
  }

  get remoteAddress(): string {
    return this.#connection.remoteAddress;
  }

  get user(): User | null {
    return this.#connection.user;
  }

  get stream(): Stream | null {
    return this.#stream;
  }

  /** Returns the copy that the request at the front of the input is, or null if it has no request ID. */
  copyOf(request: Request): RequestCopy | null {
    if (request.identity === null) return null;
    const epoch = this.#connection.arrivalBound?.epoch ?? 0;
    return (
      this.waitingAdd?.copy ??
      new RequestCopy(request.identity, epoch, waitOf(request) !== null, this.#services.commandSplitter)
    );
  }

  /** Returns what proposes a write, or null if the write has a sequence number but no session is open. */
  proposerFor(write: Request): Proposer | null {
    return this.copyOf(write) ?? this.session.proposerFor(write.number);
  }

  /** Returns the first notice. */
  requestClusterNotices(): Buffer {
    this.#services.clusterNotices.addListener(this.#connection.serveSoon);
    this.#clusterNotice = this.#services.clusterNotices.current;
    return this.#clusterNotice;
  }

  /** Returns null unless the client is due a new notice. */
  takeClusterNotice(): Buffer | null {
    if (this.#clusterNotice === null || this.#clusterNotice === this.#services.clusterNotices.current) return null;
    this.#clusterNotice = this.#services.clusterNotices.current;
    return this.#clusterNotice;
  }

  get sharedSubscriptions(): SharedSubscriptions | null {
    return this.#stream instanceof SharedSubscriptions ? this.#stream : null;
  }

  /** For a connection with a stream: returns the command that a request runs as, or why it is not allowed. */
  commandWhileStreaming(request: Request): Command | 'subscribed' | 'sharing' {
    const { command } = request;
    if (command === Command.noop) return Command.current;
    if (command === Command.lastReply) return command;
    if (this.sharedSubscriptions === null) return 'subscribed';
    const hasId = command === Command.follow && argumentOf(request, 'listing').id !== undefined;
    return hasId || command === Command.unfollow || command === Command.reply ? command : 'sharing';
  }

  /** Creates the stream for `watch`. Returns false if the node has too many watchers. */
  watch(topics: string): boolean {
    this.#stream = this.#services.watchers.add(topics, this.#connection.serveSoon);
    return this.#stream !== null;
  }

  /** Creates the stream for `follow`, unless the request joins a shared one. */
  subscribe(listing: ListingRequest): void {
    const { protocol, serveSoon } = this.#connection;
    const format = protocol.subscriptionFormat();
    if (format === null) throw new Error('the parser has accepted a subscription that its protocol cannot send');
    this.#stream ??=
      listing.id === undefined
        ? new Subscription(this.#services.subscribers, listing, format, serveSoon)
        : new SharedSubscriptions(this.#services, this.user, serveSoon);
    this.sharedSubscriptions?.prepare(listing, format);
  }

  /** Drops a stream that has not started. */
  cancelStream(): void {
    this.#stream = null;
    this.#connection.handleStreamFailure();
  }

  /**
   * Applies new grants to what was admitted earlier and is still open: a transaction or a stream. Returns false if the
   * connection must be closed.
   */
  reauthorize(): boolean {
    const { user } = this;
    if (user === null) return true;
    if (user.isRevoked) return false;
    if (!user.grants?.isEnforced) return true;
    if (this.waitingAdd !== null) this.#connection.serveSoon();
    this.transaction.reauthorize(user, user.grants);
    return this.#stream?.reauthorize((selection) => this.denialOf(selection)) ?? true;
  }

  /** Checks a stream that was admitted earlier against the current grants. A denial is counted and logged. */
  denialOf(selection: KeySelection | null): Denial | null {
    const { user } = this;
    if (!user?.grants?.isEnforced) return null;
    const missing = checkSelection(selection, user.grants, 'read');
    return missing && this.#services.denials.record(user, this.remoteAddress, missing);
  }

  /** The memory that `close` would free. */
  heldBytes(): number {
    return this.transaction.heldBytes + (this.#stream?.heldBytes() ?? 0);
  }

  close(): void {
    this.#stream?.close();
    this.waitingAdd?.close();
    this.transaction.discard();
    this.#services.clusterNotices.removeListener(this.#connection.serveSoon);
  }
}
