/**
 * Recognizes TLS options that cannot work, so that a new client fails at once instead of retrying until its timeout.
 * A client that has connected before keeps retrying, because certificates are replaced one node at a time.
 */
import { RaftkvError } from '../../base/errors.ts';
import type { ClientSettings, CloseInfo } from './connection.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { openSocket } from './socket.ts';

const REMEDY = "Make the client's tls option match the tls settings of the cluster (docs/guides/security.md).";

export class TlsCheck {
  readonly #endpoints: Endpoints;
  readonly #settings: ClientSettings;
  readonly #onMistake: (error: RaftkvError) => void;
  /** How the latest attempt to connect to each node has failed. Null once any attempt has succeeded. */
  #failures: WeakMap<Endpoint, CloseInfo> | null = new WeakMap();

  constructor(endpoints: Endpoints, settings: ClientSettings, onMistake: (error: RaftkvError) => void) {
    this.#endpoints = endpoints;
    this.#settings = settings;
    this.#onMistake = onMistake;
  }

  recordSuccess(): void {
    this.#failures = null;
  }

  recordFailure(node: Endpoint, info: CloseInfo): void {
    this.#failures?.set(node, info);
    const { tls, dial } = this.#settings;
    if (info.cause === 'hung-up' && tls === null && dial === undefined && this.#failures !== null) this.#probe(node);
    this.#report();
  }

  /** One node with a bad certificate is no reason to fail while another one may work. */
  #report(): void {
    const failures = this.#endpoints.all.map((each) => this.#failures?.get(each));
    const mistake = failures.find((each) => each?.cause === 'tls');
    if (mistake === undefined || failures.includes(undefined)) return;
    this.#onMistake(new RaftkvError('TLS_REFUSED', mistake.message, REMEDY));
  }

  /**
   * A TLS port hangs up on plain text, but so does a proxy whose node is down. Only a handshake tells them apart. It
   * need not verify the certificate, because nothing is sent.
   */
  #probe(node: Endpoint): void {
    const socket = openSocket(node, { rejectUnauthorized: false }).unref();
    socket.setTimeout(this.#settings.nodeTimeoutMs, () => socket.destroy());
    socket.on('error', () => {});
    socket.once('secureConnect', () => {
      socket.destroy();
      this.recordFailure(node, { cause: 'tls', message: `${node.label}: the node requires TLS, but tls is not set` });
    });
  }
}
