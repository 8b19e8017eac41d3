import { type MemcachedInput, requestText } from '../support/linearizability/memcached-model.ts';
import type { Random } from '../support/random.ts';
import type { KeyKind } from './history.ts';

/** Generates the requests of simulated clients, and encodes them for the wire. */

/** Exact as a double. */
const BOUND_ABOVE_INT64 = 1e19;

export interface Request {
  readonly input: MemcachedInput;
  readonly text: string;
  /** Whether the server sends no reply. */
  readonly noreply: boolean;
  /** Whether the stored item may expire. */
  readonly expires: boolean;
}

export interface Workload {
  readonly keys: number;
  readonly flushes: boolean;
  /** Returns the current name of the shared key identified by `keyId`. */
  readonly currentKey: (keyId: string) => string;
}

/**
 * Generates a random request. `name` is unique to the request, and `uniqueOf` returns the last CAS value that this
 * client saw for the key.
 */
export function generateRequest(
  random: Random,
  workload: Workload,
  name: string,
  uniqueOf: (key: string) => number | undefined,
): Request {
  if (workload.flushes && random.chance(0.01)) return request({ kind: 'flush', key: '' });
  const kind: KeyKind = random.pick(['n', 'n', 's', 's', 's', 's', 't', 'x', 'x']);
  return generateForKey(random, workload.currentKey(`${kind}${random.below(workload.keys)}`), name, uniqueOf);
}

export function generateForKey(
  random: Random,
  key: string,
  name: string,
  uniqueOf: (key: string) => number | undefined,
): Request {
  switch (key.charAt(0)) {
    case 'x':
      if (random.chance(0.15)) return request({ kind: 'add', key, value: '0' });
      return request(random.chance(0.8) ? { kind: 'incr', key, delta: 1 } : { kind: 'get', key });
    case 'n':
      return generateForNumber(random, key);
    case 't':
      return generateForExpiring(random, key, name);
    default:
      return generateForString(random, key, name, uniqueOf);
  }
}

function generateForNumber(random: Random, key: string): Request {
  if (random.chance(0.3)) return generateBoundedSum(random, key);
  if (random.chance(0.05)) return request({ kind: 'delete', key });
  if (random.chance(0.1)) {
    // A small debt, or a count near the largest that is not a debt.
    const count = random.pick([2n ** 64n, 2n ** 63n + 2n]) - BigInt(1 + random.below(12));
    return request({ kind: 'set', key, value: `${count}` });
  }
  const roll = random.below(10);
  if (roll < 4) return request({ kind: 'incr', key, delta: 1 + random.below(9) });
  if (roll < 6) return request({ kind: 'decr', key, delta: 1 + random.below(9) });
  if (roll < 9) return request({ kind: random.pick(['get', 'gets', 'gat']), key });
  return request({ kind: 'set', key, value: String(random.below(random.pick([20, 1000]))) });
}

/** The numbers are small, so that a result is often exactly at its bound, or just beyond it. */
function generateBoundedSum(random: Random, key: string): Request {
  const kind = random.pick(['sumup', 'sumdown'] as const);
  const bound = random.chance(0.25) ? BOUND_ABOVE_INT64 : random.below(16);
  return request({ kind, key, delta: random.below(9), bound, skipsCreation: random.chance(0.3) });
}

function generateForExpiring(random: Random, key: string, name: string): Request {
  const roll = random.below(10);
  const seconds = random.pick([1, 1, 2, 5, 60]);
  if (roll === 0)
    return { ...withOption(request({ kind: 'set', key, value: name }, seconds), 'keepttl'), expires: true };
  if (roll < 4) return { ...request({ kind: 'set', key, value: name }, seconds), expires: true };
  if (roll < 8) return request({ kind: 'get', key });
  // Whatever TTL it gets, any item stored under this key may expire at any time.
  if (roll < 9) return request({ kind: random.pick(['touch', 'gat', 'gats']), key }, random.pick([0, seconds]));
  return request({ kind: 'delete', key });
}

function generateForString(
  random: Random,
  key: string,
  name: string,
  uniqueOf: (key: string) => number | undefined,
): Request {
  const value = random.chance(0.25) ? `${name}${'-'.repeat(random.below(1500))}` : name;
  const roll = random.below(20);
  if (roll < 5) return request({ kind: 'get', key });
  if (roll < 8) return request({ kind: 'gets', key });
  if (roll < 10) return withOption(request({ kind: 'set', key, value }), roll === 8 ? 'keepold' : 'keepttl');
  if (roll < 11) return request({ kind: 'set', key, value });
  const unique = uniqueOf(key);
  if (roll < 12 && unique !== undefined) return withOption(request({ kind: 'cas', key, value, unique }), 'keepttl');
  if (roll < 14 && unique !== undefined) return request({ kind: 'cas', key, value, unique });
  if (roll < 15) return { ...request({ kind: 'set', key, value }), noreply: true };
  const kind = random.pick(['add', 'replace', 'append', 'prepend', 'delete', 'touch', 'gat', 'gats'] as const);
  switch (kind) {
    case 'add':
    case 'replace':
      return request({ kind, key, value });
    case 'append':
    case 'prepend':
      return request({ kind, key, value: `,${name},` });
    default:
      return request({ kind, key });
  }
}

export function request(input: MemcachedInput, exptime = 0): Request {
  return { input, text: requestText(input, exptime), noreply: false, expires: false };
}

/** The reply is the same with these options, but from cluster level 6 on the write is a different operation. */
function withOption(plain: Request, option: 'keepold' | 'keepttl'): Request {
  return { ...plain, text: plain.text.replace('\r\n', ` ${option}\r\n`) };
}

/** Encodes a request for the wire, adding `noreply` if it is set. */
export function bytesOf({ text, noreply }: Request): string {
  return noreply ? text.replace('\r\n', ' noreply\r\n') : text;
}
