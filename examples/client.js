// A program that uses a cluster: `npm start`, then `node examples/client.js`.
import { connect, RaftkvError, tryLock } from 'raftkv';

// Other nodes than those of `raftkv spawn` are arguments: node examples/client.js 10.0.0.1:11211 10.0.0.2:11211
const [, , ...addresses] = process.argv;
const nodes = addresses.length > 0 ? addresses : ['127.0.0.1:11211', '127.0.0.1:11212', '127.0.0.1:11213'];
const store = connect({ nodes });

await store.set('greeting', 'hello', { ttlSeconds: 60 });
console.log(await store.get('greeting'));

// A counter begins at 0. Its result is a bigint, because counters have 64 bits.
await store.delete('visits');
await store.incr('visits');
console.log(`${await store.incr('visits', 10)} visits`);

// Change a value that others may change, too.
await store.set('cart', '["tea"]');
await store.update('cart', (cart) => JSON.stringify([...JSON.parse(cart ?? '[]'), 'milk']));
console.log(await store.get('cart'));

// Only one program at a time does this. If it dies, the lock is free again after ten seconds.
const lock = await tryLock(store, 'report', { ttlSeconds: 10 });
if (lock !== null) {
  console.log('writing the report');
  await lock.release();
}

try {
  await store.incr('greeting');
} catch (error) {
  if (!(error instanceof RaftkvError)) throw error;
  console.log(error.code);
}
store.close();
