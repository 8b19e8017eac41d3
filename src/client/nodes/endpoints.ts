/**
 * The addresses that a client can connect to. A host name may resolve to several nodes, as a Kubernetes headless
 * service does, so each of its IP addresses becomes an endpoint of its own. The name is resolved again for every
 * connection, which keeps the list up to date without a refresh timer.
 *
 * The addresses that members advertise are often wrong behind a proxy, a tunnel or Docker's port mapping. They are
 * therefore used only once a configured address has been among them, and are tried after the configured ones.
 */
import dns, { type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import type { ClientSettings, Destination } from './connection.ts';
import type { ClusterNotice, NodeAddress } from './greeting.ts';

/** In order of preference. A configured address is `removed` once its member is, but stays in case of a restore. */
const STANDINGS = ['configured', 'learned', 'removed'] as const;

export interface Endpoint extends Destination {
  label: string;
  /** The IP address assigned to this endpoint; null until its host name has been resolved. */
  ip: string | null;
  readonly isConfigured: boolean;
  standing: (typeof STANDINGS)[number];
}

/** Sorts the preferred endpoints first, and otherwise keeps the order. */
export function byStanding(endpoints: readonly Endpoint[]): Endpoint[] {
  return STANDINGS.flatMap((standing) => endpoints.filter((each) => each.standing === standing));
}

function keyOf({ host, port }: NodeAddress): string {
  return hostAndPort(host.toLowerCase(), port);
}

export class Endpoints {
  #all: Endpoint[];
  readonly #lookup: LookupFunction;
  readonly #settings: ClientSettings;
  /** The configured addresses that a member has ever advertised. */
  readonly #confirmedKeys = new Set<string>();
  #newestNotice: ClusterNotice | null = null;

  constructor(settings: ClientSettings) {
    const { nodes, lookup, tls } = settings;
    this.#settings = settings;
    const tlsLookup = typeof tls === 'function' ? undefined : tls?.lookup;
    this.#lookup = lookup ?? tlsLookup ?? ((host, options, callback) => dns.lookup(host, options, callback));
    this.#all = nodes.map((address) => this.#create(address, null, 'configured'));
  }

  /** Whether cluster notices may be of use. */
  get canLearn(): boolean {
    return this.#settings.discovery === true && (this.#newestNotice === null || this.#confirmedKeys.size > 0);
  }

  get all(): readonly Endpoint[] {
    return this.#all;
  }

  /** All endpoints in round-robin order, starting at `first` if it is still listed. */
  roundRobinFrom(first: Endpoint): Endpoint[] {
    const index = Math.max(0, this.#all.indexOf(first));
    return [...this.#all.slice(index), ...this.#all.slice(0, index)];
  }

  /** Returns a random successor for `node`. Other addresses of its name come last: they may be the same machine. */
  pickOther(node: Endpoint): Endpoint {
    const others = this.roundRobinFrom(node).filter((each) => each !== node);
    const elsewhere = others.filter((each) => each.address !== node.address);
    return this.pick([elsewhere, others].find(({ length }) => length > 0));
  }

  /** Returns a random one of the preferred endpoints, so that clients do not all choose the same node. */
  pick(among: readonly Endpoint[] = this.#all): Endpoint {
    const preferred = byStanding(among).filter((each, _, [best]) => each.standing === best?.standing);
    const picked = preferred[Math.floor(this.#settings.random() * preferred.length)];
    if (picked === undefined) throw new RaftkvError('INVARIANT_BROKEN', 'the client has no nodes');
    return picked;
  }

  /** Takes over the members from a notice of the client's cluster. Returns whether that has added endpoints. */
  learn(notice: ClusterNotice): boolean {
    const isOutdated = notice.id === this.#newestNotice?.id && notice.index <= this.#newestNotice.index;
    if (!this.#settings.discovery || isOutdated || notice.members.length === 0) return false;
    this.#newestNotice = notice;
    const members = new Map(notice.members.map((address) => [keyOf(address), address]));
    const kept = this.#all.filter((each) => each.isConfigured || members.has(keyOf(each.address)));
    for (const endpoint of kept.filter((each) => each.isConfigured)) {
      const key = keyOf(endpoint.address);
      if (members.has(key)) this.#confirmedKeys.add(key);
      if (this.#confirmedKeys.has(key)) endpoint.standing = members.has(key) ? 'configured' : 'removed';
    }
    if (this.#confirmedKeys.size === 0) return false;
    for (const { address } of kept) members.delete(keyOf(address));
    // Random positions spread the clients of a failed node over the new members.
    for (const address of members.values())
      kept.splice(Math.floor(this.#settings.random() * (kept.length + 1)), 0, this.#create(address, null, 'learned'));
    this.#all = kept;
    return members.size > 0;
  }

  #create(address: NodeAddress, ip: string | null, standing: Endpoint['standing']): Endpoint {
    const endpoint: Endpoint = {
      address,
      ip,
      standing,
      isConfigured: standing !== 'learned',
      label: hostAndPort(address.host, address.port),
      lookup: (host, options, callback) => {
        this.#lookup(host, { ...options, all: true }, (error, result, family = 0) => {
          const found = typeof result === 'string' ? [{ address: result, family }] : result;
          const chosen = error ? undefined : this.#updateResolvedAddresses(endpoint, found);
          if (chosen === undefined) callback(error ?? new Error(`${host} has no address`), '');
          else if (options.all) callback(null, [chosen]);
          else callback(null, chosen.address, chosen.family);
        });
      },
    };
    return endpoint;
  }

  /**
   * Gives the host name of `resolved` one endpoint per address, and returns the address to connect to. An endpoint
   * keeps its address for as long as the name has it, in whatever order the resolver returns them.
   */
  #updateResolvedAddresses(resolved: Endpoint, found: readonly LookupAddress[]): LookupAddress | undefined {
    if (found.length === 0) return undefined;
    const { address } = resolved;
    const ips = [...new Set(found.map((each) => each.address))];
    const siblings = this.#all.filter((each) => each.address === address);
    // The member was removed during the lookup.
    if (siblings.length === 0) return found[0];
    const unassigned = ips.filter((ip) => !siblings.some((each) => each.ip === ip));
    for (const endpoint of siblings) {
      if (endpoint.ip !== null && ips.includes(endpoint.ip)) continue;
      endpoint.ip = unassigned.shift() ?? null;
      if (endpoint.ip === null) this.#all = this.#all.filter((each) => each !== endpoint);
    }
    // New addresses go last: they may belong to the same machine, so the other listed nodes are better to try first.
    this.#all = [...this.#all, ...unassigned.map((ip) => this.#create(address, ip, resolved.standing))];
    const name = hostAndPort(address.host, address.port);
    for (const each of this.#all)
      if (each.address === address) each.label = ips.length > 1 ? `${name} (${each.ip})` : name;
    return found.find((each) => each.address === resolved.ip) ?? found[0];
  }
}
