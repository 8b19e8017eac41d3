import { connect, createServer, type Server, type Socket } from 'node:net';
import type { SecureContext } from 'node:tls';
import { RaftkvError } from '../base/errors.ts';
import { lookupHost } from '../base/names.ts';
import { isNodeCertificate } from '../base/node-names.ts';
import {
  type HandshakeGuardOptions,
  keepContextCurrent,
  listenerOptions,
  NO_PORT_SECURITY,
  type PortSecurity,
  secureServer,
  type TlsIdentity,
} from '../base/tls.ts';
import type { PeerAddress } from './types.ts';

/** Creates plain or TLS sockets between nodes, so that the rest of the transport does not need to distinguish them. */
export interface Sockets extends PortSecurity {
  /** Connects to a peer. `onOpen` is called once the socket is ready to send. */
  dial(peer: PeerAddress, onOpen: () => void): Socket;
  createListener(onSocket: (socket: Socket) => void): Server;
  /** Whether the remote certificate identifies node `nodeId`. Always true for plain sockets. */
  certifiesNode(socket: Socket, nodeId: number): boolean;
}

/** Both sides are raftkv nodes, so older TLS versions are not needed. */
const TLS_VERSION_MIN = 'TLSv1.3';

export const plainSockets: Sockets = {
  ...NO_PORT_SECURITY,
  dial: ({ host, port }, onOpen) => connect({ host, port, lookup: lookupHost }, onOpen).setNoDelay(true),
  createListener: (onSocket) => createServer((socket) => onSocket(socket.setNoDelay(true))),
  certifiesNode: () => true,
};

/**
 * Creates sockets with mutual TLS. Each side must present a certificate that is signed by the cluster's CA and names
 * its node.
 */
export async function createTlsSockets(
  initial: TlsIdentity,
  clusterName: string,
  guard: HandshakeGuardOptions,
): Promise<Sockets> {
  const tls = await import('node:tls');
  let identity = initial;
  let secureContext: SecureContext;
  const dialer = keepContextCurrent(identity, TLS_VERSION_MIN, (options) => {
    secureContext = tls.createSecureContext(options);
  });
  let listener = NO_PORT_SECURITY;
  return {
    dial({ id, host, port }, onOpen) {
      dialer.refresh();
      const socket = tls.connect(
        {
          host,
          port,
          lookup: lookupHost,
          secureContext,
          checkServerIdentity: (_host, { subjectaltname }) =>
            isNodeCertificate(subjectaltname, clusterName, id) ? undefined : wrongCertificateError(id, clusterName),
        },
        onOpen,
      );
      return socket.setNoDelay(true);
    },
    createListener(onSocket) {
      const options = listenerOptions({ identity, clientCertificates: 'required' }, TLS_VERSION_MIN);
      const server = tls.createServer({ ...options, noDelay: true }, onSocket);
      listener = secureServer(server, identity, guard, TLS_VERSION_MIN);
      return server;
    },
    certifiesNode(socket, nodeId) {
      if (!(socket instanceof tls.TLSSocket) || !socket.authorized) return false;
      return isNodeCertificate(socket.getPeerCertificate().subjectaltname, clusterName, nodeId);
    },
    replaceIdentity(newIdentity) {
      // Keep the identity for a listener that does not exist yet, since replaying the log at startup can take minutes.
      identity = newIdentity;
      dialer.replaceIdentity(newIdentity);
      listener.replaceIdentity(newIdentity);
    },
    abortHandshakes: () => listener.abortHandshakes(),
  };
}

function wrongCertificateError(id: number, clusterName: string): RaftkvError {
  return new RaftkvError(
    'PEER_REFUSED',
    `refused a peer (certificate): the certificate is not that of node ${id} of cluster "${clusterName}"`,
    'Check its host and peerPort in the configuration of this node, and that its certificate names it.',
  );
}
