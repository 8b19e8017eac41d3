import type { Summary } from './summary.ts';

export function writeReport(_file: string, _summary: Summary): void {}
