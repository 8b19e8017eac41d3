/** The calls that stream changes: `follow` and `watch`. */
import { RaftkvError } from '../base/errors.ts';
import type { Change, FollowOptions, Subscription } from './api.ts';
import {
  asRequired,
  BOOLEAN_RULE,
  checkFunction,
  checkListedKey,
  checkOptions,
  checkPrefix,
  type OptionRules,
  SIGNAL_RULE,
} from './arguments.ts';
import { markApplicationError } from './calls.ts';
import type { NodePool } from './nodes/pool.ts';
import { SharedStreams } from './nodes/shared-streams.ts';
import { watchStream } from './nodes/watch-stream.ts';
import { subscribe } from './subscription.ts';
import { createJsonDecoder, createSubscriptionView } from './subscription-view.ts';
import { asTurn } from './wrappers.ts';

const FOLLOW_OPTION_RULES: OptionRules<FollowOptions> = { signal: SIGNAL_RULE, exact: BOOLEAN_RULE };
const WATCH_OPTION_RULES: OptionRules<{ signal: AbortSignal }> = { signal: asRequired(SIGNAL_RULE) };
/** Starts the line that a node sends in place of those that it has dropped. */
const SKIPPED_PREFIX = 'skipped=';

export class Streams {
  readonly #pool: NodePool;
  readonly #keyPrefix: string;
  readonly #closingSignal: AbortSignal;
  readonly #sharedStreams: SharedStreams;
  readonly #onWatchSkipped: (count: number) => void;

  constructor(pool: NodePool, keyPrefix: string, closing: AbortSignal, onWatchSkipped = endWatch) {
    this.#onWatchSkipped = onWatchSkipped;
    this.#pool = pool;
    this.#keyPrefix = keyPrefix;
    this.#closingSignal = closing;
    this.#sharedStreams = new SharedStreams(pool, closing);
  }

  async follow(prefix: string, options?: FollowOptions, isOptional = false): Promise<Subscription> {
    const subscription = await this.#subscribe(prefix, options, isOptional);
    if (this.#keyPrefix === '') return subscription;
    return createSubscriptionView(subscription, this.#keyPrefix, (_, item) => item);
  }

  /**
   * Follows one key for a caller that can poll instead. If the shared connection cannot carry the subscription, it is
   * rejected or ends, without an `error` event.
   */
  followShared(key: string, signal: AbortSignal): Promise<Subscription> {
    return this.follow(key, { exact: true, signal }, true);
  }

  async followJson<Type>(prefix: string, options?: FollowOptions): Promise<Subscription<Type>> {
    return createSubscriptionView(await this.#subscribe(prefix, options), this.#keyPrefix, createJsonDecoder<Type>());
  }

  watch(onChange: (change: Change) => void, signal: AbortSignal): Promise<void> {
    checkFunction('onChange', onChange);
    checkOptions({ signal }, WATCH_OPTION_RULES);
    const encodedPrefix = percentEncode(this.#keyPrefix);
    const onLine = (line: string) => {
      if (line.startsWith(SKIPPED_PREFIX)) return this.#onWatchSkipped(Number(line.slice(SKIPPED_PREFIX.length)));
      const change = parseChange(line, encodedPrefix);
      if (change === null) return;
      try {
        onChange(change);
      } catch (error) {
        markApplicationError(error);
        throw error;
      }
    };
    return watchStream(this.#pool, Buffer.from('watch mutations\r\n'), onLine, [this.#closingSignal, signal]);
  }

  #subscribe(prefix: string, options: FollowOptions = {}, isOptional = false): Promise<Subscription> {
    checkOptions(options, FOLLOW_OPTION_RULES);
    const { signal, exact = false } = options;
    const stored = exact ? checkListedKey(prefix, this.#keyPrefix) : checkPrefix(prefix, this.#keyPrefix);
    return subscribe(this.#sharedStreams, stored, {
      isExact: exact,
      signal,
      isOptional,
      turn: exact ? asTurn(options) : undefined,
    });
  }
}

function endWatch(skippedCount: number): void {
  const message = `the watch fell behind, and the node left out ${skippedCount} of the writes`;
  throw new RaftkvError('WATCH_ENDED', message, 'Watch again, or use follow, which catches up with the latest values.');
}

/** Encodes a key as the node does in a `watch` stream. */
function percentEncode(key: string): string {
  return encodeURIComponent(key).replace(/[!'()*]/g, (mark) => `%${mark.charCodeAt(0).toString(16).toUpperCase()}`);
}

/** Parses a line of `name=value` fields. Returns null for a key outside the prefix. */
function parseChange(line: string, encodedPrefix: string): Change | null {
  const fields = new Map(
    line.split(' ').map((word) => [word.slice(0, word.indexOf('=')), word.slice(word.indexOf('=') + 1)]),
  );
  const key = fields.get('key');
  if (key === undefined || key === encodedPrefix || !key.startsWith(encodedPrefix)) return null;
  return {
    timeMs: Math.round(Number(fields.get('ts')) * 1000),
    key: key.slice(encodedPrefix.length),
    command: fields.get('cmd') ?? '',
    status: fields.get('status') ?? fields.get('type') ?? '',
    valueBytes: Number(fields.get('size')),
  };
}
