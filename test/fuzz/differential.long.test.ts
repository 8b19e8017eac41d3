import { comparesBinaryWithMemcached } from './binary-differential.ts';
import { comparesWithMemcached } from './differential.ts';

comparesWithMemcached(1);
comparesBinaryWithMemcached(1);
