import { createServer, type Socket } from 'node:net';
import { onTestFinished } from 'vitest';

/** Receives a request line without its line break, and returns the reply as latin1. May close the connection. */
export type Script = (line: string, socket: Socket) => string;

/**
 * Starts a scripted server for behavior that no installed server has. It runs until the test ends. Returns the port.
 */
export async function serveScript(script: Script, onConnection?: (socket: Socket) => void): Promise<number> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => {});
    onConnection?.(socket);
    let received = '';
    socket.setEncoding('latin1').on('data', (text: string) => {
      const lines = (received + text).split('\r\n');
      received = lines.pop() ?? '';
      for (const line of lines) socket.write(script(line, socket), 'latin1');
    });
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => {
    server.close();
    for (const socket of sockets) socket.destroy();
  });
  const address = server.address();
  return typeof address === 'object' && address !== null ? address.port : 0;
}
