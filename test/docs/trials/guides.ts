import { COMING_FROM_REDIS } from './coming-from-redis.ts';
import { FRAMEWORKS } from './frameworks.ts';
import { PROGRAMS } from './programs.ts';
import { SHELL_SCRIPTS } from './shell-scripts.ts';
import type { Table } from './trial.ts';

export const GUIDES: Table = { ...COMING_FROM_REDIS, ...FRAMEWORKS, ...SHELL_SCRIPTS, ...PROGRAMS };
