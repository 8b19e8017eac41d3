import { createHash } from 'node:crypto';
import { checkWrite } from './checks.ts';
import { eventually } from './patience.ts';
import type { Soak } from './soak.ts';

/** 4 MB of items that only a mistake changes. They give snapshots and backups their size. */
export const CATALOG_KEYS = Array.from({ length: 2000 }, (_, i) => `catalog:${i}`);
const VALUE_BYTES = 2000;
const WRITES_AT_ONCE = 100;

const valueOfKey = (key: string) =>
  createHash('shake256', { outputLength: VALUE_BYTES / 2 })
    .update(key)
    .digest('hex');

export async function fillCatalog({ deployment: { operator } }: Soak): Promise<void> {
  for (let from = 0; from < CATALOG_KEYS.length; from += WRITES_AT_ONCE) {
    const keys = CATALOG_KEYS.slice(from, from + WRITES_AT_ONCE);
    await eventually('the catalog', () => Promise.all(keys.map((key) => operator.add(key, valueOfKey(key)))));
  }
}

export async function checkCatalog(soak: Soak): Promise<void> {
  const stored = await soak.read('catalog:');
  for (const key of CATALOG_KEYS) soak.report(checkWrite(key, 'ok', valueOfKey(key), stored.get(key)));
}
