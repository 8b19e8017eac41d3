import { comparesBinaryWithMemcached } from './binary-differential.ts';
import { comparesWithMemcached } from './differential.ts';

/** The same test as differential.long.test.ts, with many more streams. */
comparesWithMemcached(120);
comparesBinaryWithMemcached(200);
