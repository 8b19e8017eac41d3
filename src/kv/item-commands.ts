import { addDelta, NUMBER_BYTES_MAX } from './arithmetic.ts';
import type { NewValue } from './items/new-value.ts';
import type { Store } from './items/store.ts';
import type { StoredItem } from './items/stored-item.ts';
import type { MachineState } from './machine-state.ts';
import type { BatchHeader } from './operations/batch.ts';
import type { CommandReader } from './operations/command-reader.ts';
import type { Cas, Item, MetaDetail, ResultCode } from './operations/operations.ts';

/** What classic and meta commands on one item share. Contains no replicated state. */
export abstract class ItemCommands {
  /** The results of the last command besides its code: the item that it wrote, touched or read; see `Result`. */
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

  /** Returns the number of the item with the delta added, or null if its value is no number. */
  protected count(item: StoredItem, high: number, low: number, direction: 'up' | 'down'): string | null {
    return item.valueLength > NUMBER_BYTES_MAX ? null : addDelta(item.value, high, low, direction);
  }

  /** As in memcached, a shorter number is padded with spaces, and the tokens stay if the number fits. */
  protected storeNumber(item: StoredItem, number: string, cas: Cas): void {
    const { valueLength, flags, expiresAtMs, tokens } = item;
    this.store.update(item, this.value.ofText(number.padEnd(valueLength)), flags, expiresAtMs, cas, this.nowMs);
    this.store.setTokens(item, number.length > valueLength ? 0 : tokens);
  }
}
