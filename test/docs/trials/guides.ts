import type { Table } from './trial.ts';

export const GUIDES: Table = {};
