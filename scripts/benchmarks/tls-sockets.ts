/** Observes the TLS connections of this process. Nodes cannot count those that were refused or abandoned early. */
import { syncBuiltinESMExports } from 'node:module';
import tls, { type TLSSocket } from 'node:tls';

/** Everything is counted since the previous report. */
export interface SocketReport {
  /** Including those that a stopped node refused. */
  readonly attempts: number;
  /** The TCP connections, each of which starts a handshake. */
  readonly opened: number;
  readonly completedHandshakes: number;
  readonly openSockets: readonly { readonly port: number | undefined; readonly sentBytes: number }[];
}

/** Call before loading the library. Returns a function that takes a report. */
export function observeTlsSockets(): () => SocketReport {
  const zeros = () => ({ attempts: 0, opened: 0, completedHandshakes: 0 });
  let counts = zeros();
  const reportedBytes = new Map<TLSSocket, number>();
  tls.connect = new Proxy(tls.connect, {
    apply(connect, self, args) {
      const socket: TLSSocket = Reflect.apply(connect, self, args);
      counts.attempts++;
      reportedBytes.set(socket, 0);
      return socket
        .once('connect', () => counts.opened++)
        .once('secureConnect', () => counts.completedHandshakes++)
        .once('close', () => reportedBytes.delete(socket));
    },
  });
  syncBuiltinESMExports();
  return () => {
    const openSockets = [...reportedBytes].map(([socket, bytes]) => {
      reportedBytes.set(socket, socket.bytesWritten);
      return { port: socket.remotePort, sentBytes: socket.bytesWritten - bytes };
    });
    const report = { ...counts, openSockets };
    counts = zeros();
    return report;
  };
}
