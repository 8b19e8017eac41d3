/**
 * What a store knows about the Keyv 5 instances around it. Keyv 5 assigns its namespace to the store, and passes none
 * with its calls. Keyv 6 assigns none.
 */
import { RaftkvError } from '../base/errors.ts';
import type { Client } from '../client/main.ts';

/** The namespaces that a client's stores have been assigned, each with its store's prefix. */
const namespacesByClient = new WeakMap<Client, Set<string>>();

export class KeyvUsage {
  readonly #prefix: string;
  readonly #readNamespace: () => string | undefined;
  readonly #clientNamespaces: Set<string>;
  /** The namespaces that later Keyv instances have overwritten on this store. */
  readonly #earlier = new Set<string>();
  #hasListener = false;
  #hasKeyv = false;
  /** The namespace of the previous Keyv, as it was when the latest listener was added. */
  #beforeListener: string | undefined;

  constructor(client: Client, prefix: string, readNamespace: () => string | undefined) {
    this.#prefix = prefix;
    this.#readNamespace = readNamespace;
    this.#clientNamespaces = namespacesByClient.get(client) ?? new Set();
    namespacesByClient.set(client, this.#clientNamespaces);
  }

  /** Empty if there is none. */
  get namespace(): string {
    return this.#readNamespace() ?? '';
  }

  /** Whether Keyv instances with different namespaces use the store, which then cannot tell which one calls. */
  get isShared(): boolean {
    return [...this.#earlier].some((earlier) => earlier !== this.namespace);
  }

  /** Each Keyv adds a listener just before it assigns its namespace. */
  noteListener(): void {
    this.#hasListener = true;
    if (this.#hasKeyv) this.#beforeListener = this.namespace;
  }

  /** A Keyv has been attached, so the latest listener was its own, and not the application's. */
  noteKeyv(): void {
    if (this.#beforeListener !== undefined) this.#earlier.add(this.#beforeListener);
    this.#beforeListener = undefined;
    // Without a listener, the store may only have been copied or serialized.
    this.#hasKeyv = this.#hasListener;
    // Libraries may assign the namespace right after they have created the Keyv.
    void Promise.resolve().then(() => {
      if (this.namespace) this.#clientNamespaces.add(this.#prefix + this.namespace);
    });
  }

  /** @throws RaftkvError REQUEST_INVALID */
  checkUnshared(): void {
    if (this.isShared) throw sharedStoreError();
  }

  /** @throws RaftkvError REQUEST_INVALID if the store is shared, and `name` lacks the namespace of its Keyv */
  checkName(name: string): void {
    const isKnown = (namespace: string) => namespace === '' || name.startsWith(`${namespace}:`);
    if (![this.namespace, ...this.#earlier].some(isKnown)) throw sharedStoreError();
  }

  /**
   * Returns a test for the names that start like those of `namespace`, but belong to no longer namespace that this
   * client uses, as `users:carts:1` does for `users`. Returns undefined if there is no such namespace.
   */
  async ownNamesOf(namespace: string | undefined, separator = ':'): Promise<((name: string) => boolean) | undefined> {
    // Lets `noteKeyv` finish for the instances that were only just created.
    await Promise.resolve();
    const own = namespace ? this.#prefix + namespace + separator : this.#prefix;
    const nested = [...this.#clientNamespaces]
      .map((other) => other + separator)
      .filter((other) => other !== own && other.startsWith(own));
    if (nested.length === 0) return undefined;
    return (name) => !nested.some((other) => (this.#prefix + name).startsWith(other));
  }
}

function sharedStoreError(): RaftkvError {
  return new RaftkvError(
    'REQUEST_INVALID',
    'Keyv instances with different namespaces share this store, which cannot tell whose items are meant',
    'Call keyvStore once for each Keyv.',
  );
}
