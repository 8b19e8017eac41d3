import { NewValue } from '../../../src/kv/items/new-value.ts';
import { Store } from '../../../src/kv/items/store.ts';

const NEVER = Number.POSITIVE_INFINITY;

/** Writes to a store the way the state machine does, calling `compactStep` before each command. */
export class StoreWriter {
  readonly store = new Store();
  readonly #value = new NewValue();

  set(key: string, value: string, expiresAtMs = NEVER): void {
    this.store.compactStep();
    const item = this.store.get(key);
    const bytes = Buffer.from(key, 'latin1');
    const newValue = this.#value.setToBytes(Buffer.from(value, 'latin1'), 0, value.length);
    if (item !== undefined) this.store.update(item, newValue, 1, expiresAtMs, 2, 0);
    else this.store.insert(bytes, 0, bytes.length, newValue, 1, expiresAtMs, 2, 0);
  }

  remove(key: string): void {
    this.store.compactStep();
    const item = this.store.get(key);
    if (item !== undefined) this.store.remove(item);
  }

  content(): Map<string, string> {
    return new Map([...this.store.entries()].map(([key, { value }]) => [key, value]));
  }
}
