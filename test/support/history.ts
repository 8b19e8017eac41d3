import type { Cluster } from './cluster.ts';
import {
  type MemcachedInput,
  type MemcachedOperation,
  type MemcachedOutput,
  requestText,
} from './linearizability/memcached-model.ts';
import { type Load, startLoad } from './load.ts';
import { type MemcachedClient, OutcomeUnknown } from './memcached-client.ts';
import { seededRandom } from './random.ts';

/**
 * Records a history of client operations for the linearizability checker. Each client picks a random key and operation,
 * and records the time before it sends the request and after it gets the reply. If the reply reports an unknown outcome
 * or the connection breaks, the outcome is recorded as unknown.
 */
export interface Recording {
  readonly load: Load;
  /** Stops the clients and returns the history. */
  finish(): Promise<MemcachedOperation[]>;
}

export interface RecordingOptions {
  readonly clients: number;
  /** The numbers of keys with text values, and of keys used as counters. */
  readonly textKeys: number;
  readonly counterKeys: number;
  readonly seed: number;
  /** Keeps the keys of one history apart from those of another on the same cluster. */
  readonly keyPrefix: string;
  readonly pauseBetweenRequestsMs?: number;
}

type Random = () => number;

/**
 * Clients switch nodes regularly, which exposes differences between nodes and keeps the clients from all using one
 * node.
 */
const REQUESTS_PER_CONNECTION = 30;

export function record(cluster: Cluster, options: RecordingOptions): Recording {
  const history: MemcachedOperation[] = [];
  /** A logical clock shared by all clients. They run in one process, so its order is the order of events. */
  let moment = 0;
  const randoms = Array.from({ length: options.clients }, (_, i) => seededRandom(options.seed * 1000 + i));
  /** The CAS value that each client last read for each key. */
  const seen = new Map<string, number>();

  const load = startLoad(cluster, {
    clients: options.clients,
    pauseBetweenRequestsMs: options.pauseBetweenRequestsMs ?? 0,
    requestsPerConnection: REQUESTS_PER_CONNECTION,
    async request(client, clientNumber, round) {
      const random = randoms[clientNumber] ?? seededRandom(options.seed);
      const input = chooseInput(random, options, `${clientNumber}.${round}`, (key) =>
        seen.get(`${clientNumber} ${key}`),
      );
      const call = ++moment;
      try {
        const output = await send(client, input);
        history.push({ client: clientNumber, input, output, call, return: ++moment });
        if (output?.kind === 'value' && output.unique !== null) seen.set(`${clientNumber} ${input.key}`, output.unique);
      } catch (error) {
        if (error instanceof OutcomeUnknown) {
          history.push({ client: clientNumber, input, output: undefined, call, return: Number.POSITIVE_INFINITY });
        }
        throw error;
      }
    },
  });
  return {
    load,
    async finish() {
      await load.stop();
      return history;
    },
  };
}

function chooseInput(
  random: Random,
  { textKeys, counterKeys, keyPrefix }: RecordingOptions,
  token: string,
  uniqueOf: (key: string) => number | undefined,
): MemcachedInput {
  const below = (limit: number) => Math.floor(random() * limit);
  const keyNumber = below(textKeys + counterKeys);
  if (keyNumber >= textKeys) {
    const key = `${keyPrefix}counter${keyNumber - textKeys}`;
    const choice = below(20);
    if (choice < 12) return { kind: 'incr', key, delta: 1 + below(3) };
    return choice < 18 ? { kind: 'get', key } : { kind: 'add', key, value: '0' };
  }
  const key = `${keyPrefix}text${keyNumber}`;
  const choice = below(20);
  if (choice < 7) return { kind: 'get', key };
  if (choice < 10) return { kind: 'gets', key };
  if (choice < 13) return { kind: 'set', key, value: `s${token}` };
  if (choice < 14) return { kind: 'add', key, value: `a${token}` };
  if (choice < 16) return { kind: 'append', key, value: `,${token}` };
  if (choice < 17) return { kind: 'delete', key };
  const unique = uniqueOf(key);
  return unique === undefined ? { kind: 'gets', key } : { kind: 'cas', key, value: `c${token}`, unique };
}

async function send(client: MemcachedClient, input: MemcachedInput): Promise<MemcachedOutput | undefined> {
  const { key } = input;
  switch (input.kind) {
    case 'get': {
      const value = await client.get(key);
      return value === null ? { kind: 'miss' } : { kind: 'value', value, unique: null };
    }
    case 'gets': {
      const [item] = await client.gets(key);
      // Far below 2^53, because the CAS values in these histories come from the store's counter.
      return item === undefined ? { kind: 'miss' } : { kind: 'value', value: item.value, unique: Number(item.unique) };
    }
    case 'gat':
    case 'gats':
      throw new RangeError('these histories have no expiry');
    default:
      return replyOf(await client.request(requestText(input)));
  }
}

function replyOf(text: string): MemcachedOutput {
  if (text.endsWith('outcome unknown')) throw new OutcomeUnknown(text);
  if (text.includes('ERROR')) throw new Error(text);
  return { kind: 'reply', text };
}
