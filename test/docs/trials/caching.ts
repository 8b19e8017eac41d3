import type { Table } from './trial.ts';

export const CACHING: Table = {};
