/**
 * Recognizes TLS options that cannot work, so that a new client fails at once instead of retrying until its timeout.
 * A client that has connected before keeps retrying, because certificates are replaced one node at a time, but
 * its errors name the cause too.
 */
import type { Socket } from 'node:net';
import { RaftkvError } from '../../base/errors.ts';
import type { ClientSettings, CloseInfo } from './connection.ts';
import type { Endpoint, Endpoints } from './endpoints.ts';
import { probeTls, TLS_NOT_SET } from './socket.ts';

export const TLS_REMEDY = 'Correct the TLS setting or the certificate that the error names (docs/guides/security.md).';

export class TlsCheck {
  readonly #endpoints: Endpoints;
  readonly #settings: ClientSettings;
  readonly #onMistake: (error: RaftkvError) => void;
  /** The mistake that each node's latest failure proves, if any. Null once any attempt has succeeded. */
  #mistakes: WeakMap<Endpoint, string | null> | null = new WeakMap();
  readonly #tlsNodes = new WeakSet<Endpoint>();
  readonly #probes = new WeakMap<Endpoint, Socket>();

  constructor(endpoints: Endpoints, settings: ClientSettings, onMistake: (error: RaftkvError) => void) {
    this.#endpoints = endpoints;
    this.#settings = settings;
    this.#onMistake = onMistake;
  }

  recordSuccess(node: Endpoint): void {
    this.#mistakes = null;
    this.#tlsNodes.delete(node);
    this.#probes.get(node)?.destroy();
  }

  recordFailure(node: Endpoint, info: CloseInfo): void {
    this.#mistakes?.set(node, info.cause === 'tls-refused' ? info.message : null);
    const all = this.#endpoints.all.map((each) => this.#mistakes?.get(each));
    const proven = all.filter(Boolean);
    // One node with a bad certificate is no reason to fail while the others are restarting.
    if (proven[0] && proven.length >= all.length / 2 && !all.includes(undefined))
      this.#onMistake(new RaftkvError('TLS_REFUSED', proven[0], TLS_REMEDY));
  }

  /** Replaces a hangup with its cause, once an earlier hangup has led to a probe that proved that the node uses TLS. */
  diagnose(node: Endpoint, info: CloseInfo): CloseInfo {
    if (info.cause !== 'hung-up' || this.#settings.tls || this.#settings.dial) return info;
    if (this.#tlsNodes.has(node)) return { ...info, cause: 'tls-refused', message: `${node.label}: ${TLS_NOT_SET}` };
    if (!this.#probes.has(node)) this.#probe(node);
    return info;
  }

  #probe(node: Endpoint): void {
    const socket = probeTls(node, 'mn\r\n', this.#settings.nodeTimeoutMs, () => this.#tlsNodes.add(node)).unref();
    this.#probes.set(node, socket);
    socket.once('close', () => this.#probes.delete(node));
  }
}
