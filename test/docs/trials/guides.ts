import { COMING_FROM_REDIS } from './coming-from-redis.ts';
import { FRAMEWORKS } from './frameworks.ts';
import { PROGRAMS } from './programs.ts';
import { SESSIONS } from './sessions.ts';
import { SHELL_SCRIPTS } from './shell-scripts.ts';
import type { Table } from './trial.ts';

export const GUIDES: Table = { ...COMING_FROM_REDIS, ...FRAMEWORKS, ...SESSIONS, ...SHELL_SCRIPTS, ...PROGRAMS };
