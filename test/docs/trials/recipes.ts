/** The trials of examples/jobs.js, examples/shop.js, and the guides' recipes for users, locks, mirrors and caches. */

import { CACHE_ASIDE } from './recipes/cache-aside.ts';
import { JOBS } from './recipes/jobs.ts';
import { LOCKS } from './recipes/locks.ts';
import { MIRRORS } from './recipes/mirrors.ts';
import { SHOP } from './recipes/shop.ts';
import { USERS } from './recipes/users.ts';
import type { Table } from './trial.ts';

export const RECIPES: Table = { ...USERS, ...LOCKS, ...MIRRORS, ...CACHE_ASIDE, ...JOBS, ...SHOP };
