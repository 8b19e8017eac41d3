/** The first application holds enough ephemeral keys that their renewals, and those of its locks, share requests. */
export const REGISTRY_PREFIX = 'app:registry:';
export const EPHEMERAL_PREFIX = `${REGISTRY_PREFIX}workers:`;
export const EPHEMERAL_KEYS = Array.from({ length: 300 }, (_, i) => `${EPHEMERAL_PREFIX}${i}`);
/** Shorter than the longest faults, so that the keys also expire and return. */
export const EPHEMERAL_SECONDS = 10;
