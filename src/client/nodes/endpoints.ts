/**
 * The addresses that a client can connect to. A host name may resolve to several nodes, as a Kubernetes headless
 * service does, so each of its IP addresses becomes an endpoint of its own. The name is resolved again for every
 * connection, which keeps the list up to date without a refresh timer.
 */
import dns, { type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { hostAndPort } from '../../base/addresses.ts';
import type { ClientSettings, Destination, NodeAddress } from './connection.ts';

export interface Endpoint extends Destination {
  label: string;
  /** The IP address assigned to this endpoint; null until its host name has been resolved. */
  ip: string | null;
}

export class Endpoints {
  #all: Endpoint[];
  readonly #lookup: LookupFunction;

  constructor({ nodes, lookup, tls }: ClientSettings) {
    this.#lookup = lookup ?? tls?.lookup ?? ((host, options, callback) => dns.lookup(host, options, callback));
    this.#all = nodes.map((address) => this.#create(address, null));
  }

  get all(): readonly Endpoint[] {
    return this.#all;
  }

  /** All endpoints in round-robin order, starting at `first` if it is still listed. */
  roundRobinFrom(first: Endpoint): Endpoint[] {
    const index = Math.max(0, this.#all.indexOf(first));
    return [...this.#all.slice(index), ...this.#all.slice(0, index)];
  }

  nextAfter(endpoint: Endpoint): Endpoint {
    return this.#all[(this.#all.indexOf(endpoint) + 1) % this.#all.length] ?? endpoint;
  }

  #create(address: NodeAddress, ip: string | null): Endpoint {
    const endpoint: Endpoint = {
      address,
      ip,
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
    const unassigned = ips.filter((ip) => !siblings.some((each) => each.ip === ip));
    for (const endpoint of siblings) {
      if (endpoint.ip !== null && ips.includes(endpoint.ip)) continue;
      endpoint.ip = unassigned.shift() ?? null;
      if (endpoint.ip === null) this.#all = this.#all.filter((each) => each !== endpoint);
    }
    // New addresses go last: they may belong to the same machine, so the other listed nodes are better to try first.
    this.#all = [...this.#all, ...unassigned.map((ip) => this.#create(address, ip))];
    const name = hostAndPort(address.host, address.port);
    for (const each of this.#all)
      if (each.address === address) each.label = ips.length > 1 ? `${name} (${each.ip})` : name;
    return found.find((each) => each.address === resolved.ip) ?? found[0];
  }
}
