/** The trials of examples/jobs.js, examples/shop.js, the locks guide, and what money.ts leaves of examples/recipes.js. */

import { CACHE_ASIDE } from './recipes/cache-aside.ts';
import { JOBS } from './recipes/jobs.ts';
import { LOCKS } from './recipes/locks.ts';
import { MIRRORS } from './recipes/mirrors.ts';
import { SHOP } from './recipes/shop.ts';
import { USERS } from './recipes/users.ts';
import type { Table } from './trial.ts';

export const RECIPES: Table = { ...USERS, ...LOCKS, ...MIRRORS, ...CACHE_ASIDE, ...JOBS, ...SHOP };
