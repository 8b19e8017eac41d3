import { once } from 'node:events';
import type { AddressInfo, Socket } from 'node:net';
import { connect, createSecureContext, createServer, type SecureContext } from 'node:tls';
import { onTestFinished } from 'vitest';
import type { TlsIdentity } from '../../../src/base/tls.ts';

const RESPONSES_PER_LOSS = 10;
/** The first loss comes early, so that a client which is slow or rarely gets a status still has one. */
const FIRST_LOSS = 3;

/**
 * Relays that drop every tenth response, by closing the connection after the node has answered. They count each user's
 * statuses separately, so that every client loses every kind of response, whatever the timing.
 */
export class LossyRelays {
  readonly #responses = new Map<string, number>();
  readonly #server: TlsIdentity;
  readonly #client: SecureContext;

  /** A relay terminates TLS, because it could not otherwise tell a response from a handshake. */
  constructor(server: TlsIdentity, client: TlsIdentity) {
    this.#server = server;
    this.#client = createSecureContext(client);
  }

  lost(user: string, status: number): number {
    const responses = this.#responses.get(`${user} ${status}`) ?? 0;
    return Math.floor((responses + RESPONSES_PER_LOSS - FIRST_LOSS) / RESPONSES_PER_LOSS);
  }

  /** Opens a relay to a node's HTTP port until the end of the test, and returns its port. */
  async open(httpPort: number): Promise<number> {
    const sockets = new Set<Socket>();
    const track = (socket: Socket) =>
      sockets.add(socket.on('error', () => {}).on('close', () => sockets.delete(socket)));
    const server = createServer({ ...this.#server, requestCert: true, noDelay: true }, (client) => {
      const node = connect({ host: '127.0.0.1', port: httpPort, secureContext: this.#client }).setNoDelay();
      track(client);
      track(node);
      this.#relay(client, node);
    });
    onTestFinished(() => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return (server.address() as AddressInfo).port;
  }

  /** No client pipelines its requests, and each head fits in one TLS record. */
  #relay(client: Socket, node: Socket): void {
    let user = '';
    client.on('data', (chunk: Buffer) => {
      const [, login] = /^authorization: Basic (\S+)/im.exec(chunk.toString()) ?? [];
      if (login !== undefined) [user = ''] = atob(login).split(':');
      node.write(chunk);
    });
    node.on('data', (chunk: Buffer) => {
      const [, status] = /^HTTP\/1\.1 (\d+)/.exec(chunk.toString()) ?? [];
      if (status !== undefined && client.writable && this.#drops(`${user} ${status}`)) node.destroy();
      else client.write(chunk);
    });
    // A frozen node still gets the request of a client that has given up, as a late copy.
    client.on('close', () => node.end());
    node.on('close', () => client.end());
  }

  #drops(kind: string): boolean {
    const count = (this.#responses.get(kind) ?? 0) + 1;
    this.#responses.set(kind, count);
    return count % RESPONSES_PER_LOSS === FIRST_LOSS;
  }
}
