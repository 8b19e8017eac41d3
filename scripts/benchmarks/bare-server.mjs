import { createServer } from 'node:net';

// The baseline for what Node.js itself spends on connections: answers every chunk with the same line.

const server = createServer({ noDelay: true, backlog: 1024 }, (socket) => {
  socket.on('data', () => socket.write('VERSION 0\r\n'));
  socket.on('error', () => {});
});
process.once('disconnect', () => process.exit());
server.listen(0, '127.0.0.1', () => process.send?.(server.address()?.port));
