import { hash, randomUUID } from 'node:crypto';
import { systemClock } from '../../../base/clock.ts';
import { RaftkvError } from '../../../base/errors.ts';
import { ttlToExptime } from '../../../client/items.ts';
import type { Sender } from '../../../client/nodes/failover.ts';
import type { SourceItem, WireKey } from './item-reader.ts';

/** Stores copied items in the target cluster without overwriting what the target's own clients have written. */

/** The result of storing an item in the target. */
export type Outcome =
  /** The key did not exist. */
  | 'added'
  /** The key held an older copy or, with `--overwrite`, any other item. */
  | 'replaced'
  /** The key already held an identical copy. */
  | 'unchanged'
  /** The key was left alone because a client of the target had written it. */
  | 'kept';

export interface CopyTarget {
  /** @throws RaftkvError as `Sender.send`, for example if the store is full */
  store(item: SourceItem): Promise<Outcome>;
  /** Stores a temporary item, runs the callback, and deletes the item. Used to detect that source and target match. */
  withTemporaryItem<T>(name: WireKey, use: (value: string) => Promise<T>): Promise<T>;
}

/**
 * Copied items get CAS values starting at 2^52, which the log never reaches but JavaScript numbers still represent
 * exactly. The low 48 bits are a digest of the item. The CAS value alone therefore distinguishes a copy from a later
 * client write, and a current copy from an outdated one, across any number of runs.
 */
const COPY_CAS_MIN = 2 ** 52;
const DIGEST_BYTES = 6;
const COPY_CAS_MAX = COPY_CAS_MIN + 2 ** (8 * DIGEST_BYTES) - 1;

const PROBE_TTL_SECONDS = 60;

/**
 * @param shouldOverwrite also replace items that the target's clients have written
 * @param isDryRun report each outcome without changing anything
 */
export function createTarget(sender: Sender, shouldOverwrite: boolean, isDryRun: boolean): CopyTarget {
  /** Returns the item's CAS value, or null if it is missing. Uses `me` because `mg` could win the right to recache. */
  const readCas = async ({ word, flag }: WireKey): Promise<string | null> => {
    const { line } = await sender.send([word], toLatin1Bytes(`me ${word}${flag}\r\n`), 'read');
    if (line === 'EN') return null;
    const [, cas] = /^ME [^ ]+(?: b)? exp=[^ ]+ la=[^ ]+ cas=(\d+) /.exec(line) ?? [];
    if (cas === undefined) throw new RaftkvError('MESSAGE_INVALID', `the target sent an unexpected reply: "${line}"`);
    return cas;
  };
  const write = async ({ word }: WireKey, line: string, value?: Buffer): Promise<string> => {
    const parts = value === undefined ? [toLatin1Bytes(line)] : [toLatin1Bytes(line), value, toLatin1Bytes('\r\n')];
    return (await sender.send([word], Buffer.concat(parts), 'once')).line;
  };

  return {
    async store(item) {
      const { name, value, flags, ttlSeconds, isStale } = item;
      const cas = computeCas(item);
      const found = await readCas(name);
      if (found === cas) return 'unchanged';
      if (found !== null && !isCopiedItemCas(found) && !shouldOverwrite) return 'kept';
      const outcome = found === null ? 'added' : 'replaced';
      if (isDryRun) return outcome;
      // Write only if the item is unchanged since the lookup, because a concurrent client write is newer.
      const condition = found === null ? 'ME' : `C${found}`;
      // Use the final CAS value only once the item is also marked stale, in case the command exits between the writes.
      const stored = isStale ? computeCas({ ...item, isStale: false }) : cas;
      const options = `T${ttlSeconds === null ? 0 : ttlToExptime(ttlSeconds, systemClock)} F${flags} E${stored} ${condition}`;
      const reply = await write(name, `ms ${name.word} ${value.length}${name.flag} ${options}\r\n`, value);
      // Another run may have stored the same copy meanwhile.
      if (reply !== 'HD' && (await readCas(name)) !== stored) return 'kept';
      if (isStale) await write(name, `md ${name.word}${name.flag} I C${stored} E${cas}\r\n`);
      return outcome;
    },
    async withTemporaryItem(name, use) {
      const value = randomUUID();
      await write(name, `ms ${name.word} ${value.length}${name.flag} T${PROBE_TTL_SECONDS}\r\n`, toLatin1Bytes(value));
      try {
        return await use(value);
      } finally {
        await write(name, `md ${name.word}${name.flag}\r\n`);
      }
    },
  };
}

/**
 * Derives the CAS value from everything that is copied. It uses the absolute expiry time because, unlike the remaining
 * TTL, that is stable between runs.
 */
function computeCas({ value, flags, isStale, expiresAt }: SourceItem): string {
  const digest = hash('sha256', Buffer.concat([toLatin1Bytes(`${flags} ${isStale} ${expiresAt} `), value]), 'buffer');
  return String(COPY_CAS_MIN + digest.readUIntBE(0, DIGEST_BYTES));
}

function isCopiedItemCas(cas: string): boolean {
  return Number(cas) >= COPY_CAS_MIN && Number(cas) <= COPY_CAS_MAX;
}

function toLatin1Bytes(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}
