import type { Table } from './trial.ts';

export const LANGUAGES: Table = {};
