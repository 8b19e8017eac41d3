// An application that uses a cluster. Run `npm start`, then `node examples/client.js`.
import { connect, RaftkvError, tryLock } from 'raftkv';

// To use other nodes than those of `raftkv spawn`: node examples/client.js 10.0.0.1:11211 10.0.0.2:11211
const [, , ...addresses] = process.argv;
const nodes = addresses.length > 0 ? addresses : ['127.0.0.1:11211', '127.0.0.1:11212', '127.0.0.1:11213'];
const store = connect({ nodes });

await store.set('greeting', 'hello', { ttlSeconds: 60 });
console.log(await store.get('greeting'));

// A counter starts at 0. Its result is a bigint, because counters have 64 bits.
await store.delete('visits');
await store.incr('visits');
console.log(`${await store.incr('visits', 10)} visits`);

// An update is retried if another client changes the value concurrently.
await store.setJson('cart', ['tea']);
await store.updateJson('cart', (/** @type {string[] | null} */ cart) => [...(cart ?? []), 'milk']);
console.log(await store.get('cart'));

// Only one process at a time does this. If it dies, the lock expires after ten seconds.
await tryLock(store, 'lock:report', { ttlSeconds: 10 }, async () => {
  console.log('writing the report');
});

try {
  await store.incr('cart');
} catch (error) {
  if (!(error instanceof RaftkvError)) throw error;
  console.log(error.code);
}
await store.close();
