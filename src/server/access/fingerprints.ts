import { hash, scrypt } from 'node:crypto';
import type { Permissions } from './grants.ts';

/**
 * Digests of a node's users and permissions, which `raftkv status` compares between nodes. The order of lines, users
 * and prefixes in the files does not affect them.
 */

const FINGERPRINT_BYTES = 8;

export function createFingerprints(
  entries: readonly { readonly user: string; readonly password: string }[],
  permissions: Permissions | null,
) {
  const grants = [...(permissions?.users ?? [])].map(([name, { read, write, flush, admin }]) =>
    JSON.stringify([name, sortedSet(read), sortedSet(write), flush, admin]),
  );
  const secret = hashTextSet(entries.map(({ user, password }) => `${user}:${password}`));
  let passwords: Promise<string> | null = null;
  return {
    users: toShortHex(hashTextSet(entries.map(({ user }) => user))),
    /** Null without a permissions file. */
    permissions:
      permissions &&
      toShortHex(hashTextSet([...grants, ...describeLimits(permissions), `enforce ${permissions.enforce}`])),
    /**
     * Any digest of passwords lets its reader test guesses offline, so this one is for full administrators only. It
     * covers all passwords at once, and scrypt makes each guess expensive.
     */
    passwords(cluster: string): Promise<string> {
      passwords ??= new Promise((resolve, reject) => {
        scrypt(secret, `raftkv ${cluster}`, FINGERPRINT_BYTES, (error, digest) =>
          error === null ? resolve(toShortHex(digest)) : reject(error),
        );
      });
      return passwords;
    },
  };
}

/** Empty for a file without limits, so that its fingerprint matches that of a node whose version has none. */
function describeLimits({ users, quotas }: Permissions): string[] {
  return [
    ...[...users].flatMap(([name, { connectionsMax }]) =>
      connectionsMax ? `connections ${connectionsMax} ${name}` : [],
    ),
    ...[...quotas].map(([prefix, { bytesMax, enforce }]) => `quota ${bytesMax} ${enforce} ${prefix}`),
  ];
}

function sortedSet(texts: readonly string[]): string[] {
  return [...new Set(texts)].sort();
}

function hashTextSet(texts: readonly string[]): Buffer {
  return hash('sha256', JSON.stringify(sortedSet(texts)), 'buffer');
}

function toShortHex(digest: Buffer): string {
  return digest.toString('hex', 0, FINGERPRINT_BYTES);
}
