/** Generates the benchmark's requests. It uses only classic memcached text commands, which every server supports. */
export const OPERATIONS = ['get', 'set', 'add', 'delete', 'incr', 'touch'] as const;
export type Operation = (typeof OPERATIONS)[number];

export interface WeightedOperation {
  readonly operation: Operation;
  /** Relative to the sum of all weights in the mix. */
  readonly weight: number;
}

export interface WorkloadOptions {
  readonly mix: readonly WeightedOperation[];
  readonly keys: number;
  readonly valueBytes: number;
  /** Prepended to every key, so that the benchmark never touches other items. */
  readonly prefix: string;
  /** Lets the items expire in case the benchmark cannot remove them. */
  readonly ttlSeconds: number;
  /** Returns a random number in [0, 1). */
  readonly random: () => number;
}

export interface Request {
  readonly operation: Operation;
  /** The request in wire format, as a latin1 string (one character per byte). */
  readonly text: string;
  /** The start time for measuring latency; 0 if the request is not measured. */
  readonly startMs: number;
}

export interface Workload {
  /** Returns a request for a random operation from the mix and a random key. */
  next(startMs: number): Request;
  /** Requests that store every item before the measurement, so that each `get` is a hit. */
  setupRequests(): Generator<Request>;
  /** Requests that remove every item. */
  cleanupRequests(): Generator<Request>;
  readonly operations: readonly Operation[];
  /** The total number of items, including counters. Every item except a counter has a value of `valueBytes`. */
  readonly itemCount: number;
  readonly valueBytes: number;
}

export function createWorkload(options: WorkloadOptions): Workload {
  const { mix, keys, valueBytes, prefix, ttlSeconds, random } = options;
  const value = 'x'.repeat(valueBytes);
  const stored = ` 0 ${ttlSeconds} ${valueBytes}\r\n${value}\r\n`;
  const hasCounters = mix.some(({ operation }) => operation === 'incr');
  const weights = mix.reduce((sum, { weight }) => sum + weight, 0);

  const choose = (): Operation => {
    let remaining = random() * weights;
    for (const { operation, weight } of mix) {
      remaining -= weight;
      if (remaining < 0) return operation;
    }
    return mix[0]?.operation ?? 'get';
  };
  const textOf = (operation: Operation, index: number): string => {
    switch (operation) {
      case 'get':
      case 'delete':
        return `${operation} ${prefix}${index}\r\n`;
      case 'set':
      case 'add':
        return `${operation} ${prefix}${index}${stored}`;
      case 'incr':
        return `incr ${prefix}n${index} 1\r\n`;
      case 'touch':
        return `touch ${prefix}${index} ${ttlSeconds}\r\n`;
    }
  };

  return {
    next(startMs) {
      const operation = choose();
      return { operation, text: textOf(operation, Math.floor(random() * keys)), startMs };
    },
    *setupRequests() {
      for (let i = 0; i < keys; i++) yield unmeasuredRequest('set', textOf('set', i));
      if (!hasCounters) return;
      for (let i = 0; i < keys; i++) yield unmeasuredRequest('set', `set ${prefix}n${i} 0 ${ttlSeconds} 1\r\n0\r\n`);
    },
    *cleanupRequests() {
      for (let i = 0; i < keys; i++) yield unmeasuredRequest('delete', textOf('delete', i));
      if (!hasCounters) return;
      for (let i = 0; i < keys; i++) yield unmeasuredRequest('delete', `delete ${prefix}n${i}\r\n`);
    },
    operations: mix.map(({ operation }) => operation),
    itemCount: hasCounters ? 2 * keys : keys,
    valueBytes,
  };
}

function unmeasuredRequest(operation: Operation, text: string): Request {
  return { operation, text, startMs: 0 };
}
