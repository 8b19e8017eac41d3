import { onTestFinished } from 'vitest';
import { largeTable } from '../../src/kv/client-sessions/table.ts';

/** Shrinks the client session table for the rest of the current test. */
export function limitSessions(sessionsMax: number): void {
  const original = { ...largeTable };
  largeTable.sessionsMax = sessionsMax;
  onTestFinished(() => void Object.assign(largeTable, original));
}
