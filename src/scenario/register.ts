import { ClientSessions, LARGE_TABLE_LEVEL } from '../kv/client-sessions/table.ts';
import { CurrentAuthor } from '../kv/operations/author.ts';
import { Op } from '../kv/operations/operations.ts';
import type { EntryContent } from './describe.ts';

/**
 * The state machine of the scenarios: one value, and a node's real client session table. The commands are:
 *
 *   open     opens the client's session, whose id is the entry's index
 *   +1       increments the value
 *   +1#N     the same, as the session's request with serial number N
 *   TEXT     replaces the value
 */
export interface Register {
  /** Null until the first write. */
  readonly value: string | null;
  /** The client's row in the session table, if it has opened a session. */
  readonly session: { readonly id: number; readonly lastSerial: number; readonly response: string | null } | null;
  /** By log index, what became of each increment. */
  readonly outcomes: ReadonlyMap<number, Outcome>;
}

interface Outcome {
  /** `executedAgain` is a duplicate that the table failed to stop, which only happens if its code is modified. */
  readonly kind: 'executed' | 'duplicate' | 'refused' | 'executedAgain';
  readonly response: string;
}

const INCREMENT = /^\+1(?:#(\d+))?$/;
/** Scenarios have no cluster time, so their sessions never expire. */
const NOW_MS = 0;

/** Applies the entries of a log, from index 1 on. Only data entries hold commands; the others are Raft's own. */
export function applyPayloads(entries: readonly EntryContent[]): Register {
  const sessions = new ClientSessions();
  const author = new CurrentAuthor();
  const outcomes = new Map<number, Outcome>();
  const executedRequests = new Set<string>();
  let value: string | null = null;
  let sessionId = 0;
  const increment = (): string => {
    value = String((Number(value) || 0) + 1);
    return value;
  };
  const incrementOnce = (serial: number): Outcome => {
    // A session's first epoch equals its id.
    const cached = sessions.admitWrite(sessionId, sessionId, serial, NOW_MS, author);
    if (cached?.code === 'number') return { kind: 'duplicate', response: cached.text };
    if (cached !== null) return { kind: 'refused', response: cached.code };
    const response = increment();
    sessions.cacheResult(sessionId, 'number', response);
    const isRepeated = executedRequests.has(`${sessionId}#${serial}`);
    executedRequests.add(`${sessionId}#${serial}`);
    return { kind: isRepeated ? 'executedAgain' : 'executed', response };
  };
  for (const [position, { kind, payload }] of entries.entries()) {
    if (kind !== 'data') continue;
    const index = position + 1;
    const [isIncrement, serial] = INCREMENT.exec(payload) ?? [];
    if (serial !== undefined) outcomes.set(index, incrementOnce(Number(serial)));
    else if (isIncrement !== undefined) outcomes.set(index, { kind: 'executed', response: increment() });
    else if (payload === 'open') {
      sessionId = index;
      sessions.execute(Op.beginSession, 0, 0, sessionId, NOW_MS, author, LARGE_TABLE_LEVEL);
    } else value = payload || `entry ${index}`;
  }
  const row = [...sessions.values()].find(({ id }) => id === sessionId);
  const session = row && { id: row.id, lastSerial: row.last, response: row.results.get(0)?.text ?? null };
  return { value, session: session ?? null, outcomes };
}

export function describeSession({ id, lastSerial, response }: NonNullable<Register['session']>): string {
  return `session ${id}: ${response === null ? 'no request yet' : `#${lastSerial} returned ${response}`}`;
}
