/**
 * Guesses what a write of `commands.ts` does to items. It decodes the request, so that the many calls that are never
 * queued need not describe themselves. A wrong guess costs a retry.
 */
import { crossesBound, NUMERIC_VALUE_BYTES_MAX } from '../kv/arithmetic.ts';
import { NO_CREATE_EXPTIME } from '../kv/operations/bound.ts';
import type { Item } from './api.ts';
import { addToCounter } from './sums.ts';

/** Changes the keys that are in `items`. Conditions on other keys are assumed to hold. */
export function predict(request: Buffer, items: Map<string, Item | null>): void {
  const changes = new Map<string, Item | null>();
  for (let at = 0; at < request.length; ) {
    const valueAt = request.indexOf('\r\n', at) + 2;
    const [command = '', key = '', ...fields] = request.toString('utf8', at, valueAt - 2).split(' ');
    const value = ['set', 'add', 'cas'].includes(command)
      ? request.subarray(valueAt, valueAt + Number(fields[2]))
      : null;
    at = value === null ? valueAt : valueAt + value.length + 2;
    const item = items.get(key);
    if (item === undefined) continue;
    const requiredUnique = { add: '0', cas: fields[3], check: fields[0], md: fields[0]?.slice(1) }[command];
    if (requiredUnique !== undefined && requiredUnique !== (item?.unique ?? '0')) return;
    if (value !== null) changes.set(key, predictedItem(value, Number(fields[0])));
    else if (command === 'delete' || command === 'md') changes.set(key, null);
    else if (command === 'ma' || command.startsWith('sum')) {
      const after =
        command === 'ma'
          ? afterAdding(item, fields[1] === 'MD', fields[0]?.slice(1))
          : afterAdding(item, command === 'sumdown', fields[0], fields[2]);
      if (after === 'outOfBounds') return;
      const createsCounter = command === 'ma' ? fields[2]?.startsWith('N') : fields[1] !== `${NO_CREATE_EXPTIME}`;
      if (item !== null || createsCounter) changes.set(key, after);
    }
  }
  for (const [key, item] of changes) items.set(key, item);
}

/** Nobody can know its cas unique yet, so every `cas` of it fails. */
export function predictedItem(value: Uint8Array, flags: number): Item {
  return { value: Buffer.from(value.buffer, value.byteOffset, value.length), flags, unique: '', ttlSeconds: null };
}

function afterAdding(
  item: Item | null,
  isDecrease: boolean,
  amount = '0',
  bound?: string,
): Item | null | 'outOfBounds' {
  const text = item?.value.toString() ?? '0';
  const [, digits] = /^(\d{1,20})(\s|$)/.exec(text) ?? [];
  if (digits === undefined || text.length > NUMERIC_VALUE_BYTES_MAX) return item;
  const [count, delta] = [BigInt(digits), isDecrease ? -BigInt(amount) : BigInt(amount)];
  if (bound !== undefined && crossesBound(count, delta, BigInt(bound))) return 'outOfBounds';
  return predictedItem(Buffer.from(`${addToCounter(count, delta)}`), item?.flags ?? 0);
}
