import type { Table } from './trial.ts';

export const RECIPES: Table = {};
