import { createHash } from 'node:crypto';

export const VALUE_DIGEST_PATTERN = /^[0-9a-f]{64}$/;

/** What the command `guard` compares. It is part of the protocol and of the log format. */
export function digestValue(value: Uint8Array): string {
  return createHash('sha256').update(value).digest('hex');
}
