import { basicAuth } from '../../support/users.ts';
import type { SimNode } from '../node.ts';

export interface HttpRequest {
  readonly method: 'GET' | 'PUT' | 'DELETE' | 'POST';
  readonly target: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string;
}

export interface HttpResponse {
  readonly status: number;
  readonly etag: string;
  readonly body: string;
}

/** Sends the bytes of a request, possibly in pieces and over time. */
export type Transmission = (bytes: Buffer, send: (piece: Buffer) => void) => void;

export const USER = 'app';

/** A client's HTTP connection, which may pipeline requests. It is never closed unless the client says so. */
export class HttpConnection {
  readonly #socket: ReturnType<SimNode['connectHttp']>;
  readonly #receivers: ((response: HttpResponse | null) => void)[] = [];
  #received = '';
  isOpen: boolean;

  constructor(node: SimNode) {
    const onClosed = () => {
      this.isOpen = false;
      for (const receive of this.#receivers.splice(0)) receive(null);
    };
    this.#socket = node.connectHttp({ onBytes: (bytes) => this.#receive(bytes), onClosed });
    this.isOpen = this.#socket !== null;
  }

  /** `receive` gets null if the connection breaks. */
  send(
    { method, target, headers, body = '' }: HttpRequest,
    receive: (response: HttpResponse | null) => void,
    transmit: Transmission = (bytes, send) => send(bytes),
  ): void {
    if (!this.isOpen) {
      receive(null);
      return;
    }
    const fields = { host: 'localhost', 'content-length': body.length, ...basicAuth(USER), ...headers };
    const head = Object.entries(fields).map(([name, value]) => `${name}: ${value}\r\n`);
    this.#receivers.push(receive);
    const bytes = Buffer.from(`${method} ${target} HTTP/1.1\r\n${head.join('')}\r\n${body}`);
    transmit(bytes, (piece) => this.#socket?.send(piece));
  }

  halfClose(): void {
    this.isOpen = false;
    this.#socket?.halfClose();
  }

  #receive(bytes: Buffer): void {
    this.#received += bytes.toString('latin1');
    for (let end = this.#received.indexOf('\r\n\r\n'); end >= 0; end = this.#received.indexOf('\r\n\r\n')) {
      const head = this.#received.slice(0, end);
      const bodyEnd = end + 4 + Number(/content-length: (\d+)/.exec(head)?.[1] ?? 0);
      if (this.#received.length < bodyEnd) return;
      const body = this.#received.slice(end + 4, bodyEnd);
      this.#received = this.#received.slice(bodyEnd);
      this.#receivers.shift()?.({ status: Number(head.slice(9, 12)), etag: /etag: (.*)/.exec(head)?.[1] ?? '', body });
    }
  }
}
