// late-watches.js PORT API_PORT
// Relays the Kubernetes API to CoreDNS, and delays every change. That is the worst case of a DNS cache, for all names at
// once. With a real cache, the outcome of a rollout would depend on when each record happened to be fetched.
import { createServer, get } from 'node:http';

/** The TTL that kubeadm configures. */
const CACHE_MS = 30_000;
/** Outlasts the test, because changes would be delayed twice while a watch is renewed. */
const WATCH_SECONDS = 24 * 3600;
const [port, apiPort] = process.argv.slice(2).map(Number);

createServer((request, response) => {
  const url = new URL(request.url, `http://127.0.0.1:${apiPort}`);
  const delayMs = url.searchParams.has('watch') ? CACHE_MS : 0;
  url.searchParams.delete('timeout');
  url.searchParams.set('timeoutSeconds', WATCH_SECONDS);
  get(url, { headers: request.headers }, (upstream) => {
    response.writeHead(upstream.statusCode, upstream.headers).flushHeaders();
    upstream.on('data', (chunk) => setTimeout(() => response.write(chunk), delayMs));
    upstream.on('close', () => setTimeout(() => response.end(), delayMs));
  }).on('error', () => response.destroy());
}).listen(port, '127.0.0.1');
