import { BOUND_LEVEL } from '../base/versions.ts';
import { addDelta, NUMERIC_VALUE_BYTES_MAX } from './arithmetic.ts';
import type { NewValue } from './items/new-value.ts';
import type { Store } from './items/store.ts';
import type { StoredItem } from './items/stored-item.ts';
import type { MachineState } from './machine-state.ts';
import type { BatchHeader } from './operations/batch.ts';
import type { CommandReader } from './operations/command-reader.ts';
import type { Cas, Item, MetaDetail, ResultCode } from './operations/operations.ts';

/** The base class shared by classic and meta commands that act on a single item. Holds no replicated state. */
export abstract class ItemCommands {
  /** The item that the most recent command wrote, touched or read. For `text` and `detail`, see `Result`. */
  item: Item | null = null;
  text = '';
  detail: MetaDetail | null = null;
  protected readonly state: MachineState;
  protected readonly store: Store;
  protected readonly command: CommandReader;
  protected readonly value: NewValue;
  protected nowMs = 0;

  constructor(state: MachineState, command: CommandReader, value: NewValue) {
    this.state = state;
    this.store = state.store;
    this.command = command;
    this.value = value;
  }

  protected checkCapacity(growthBytes: number, { storeBytesMax }: BatchHeader): ResultCode | null {
    return this.store.lacksCapacity(growthBytes, storeBytesMax, this.nowMs) ? 'outOfMemory' : null;
  }

  /** Returns the item's value incremented or decremented by the delta, or null if the value is not numeric. */
  protected applyDelta(item: StoredItem, high: number, low: number, direction: 'up' | 'down'): string | null {
    return item.valueLength > NUMERIC_VALUE_BYTES_MAX ? null : addDelta(item.value, high, low, direction);
  }

  /**
   * As in memcached, the STALE and WON bits survive if the number fits. Below `BOUND_LEVEL`, a shorter number is also
   * padded with spaces.
   */
  protected storeNumber(item: StoredItem, number: string, cas: Cas): void {
    const { valueLength, flags, expiresAtMs, tokens } = item;
    const text = this.state.level < BOUND_LEVEL ? number.padEnd(valueLength) : number;
    this.store.update(item, this.value.setToText(text), flags, expiresAtMs, cas, this.nowMs);
    this.store.setRecacheFlags(item, number.length > valueLength ? 0 : tokens);
  }
}
