import { expect, it } from 'vitest';
import type { StateMachine } from '../../src/kv/state-machine.ts';
import { StoreView } from '../../src/replica/store-view.ts';
import { StoreWriter } from '../kv/items/store-writer.ts';

it('the sorted key index is kept as long as the keys are listed every ten minutes', () => {
  const writer = new StoreWriter();
  const { store } = writer;
  writer.set('key', 'value');
  const view = new StoreView({ store } as StateMachine);
  const isOrderedAfter = (minutes: number) => {
    view.onTimer(minutes * 60_000);
    return store.keyOrderBytes > 0;
  };
  store.buildKeyOrder(1);
  expect([10, 19].map(isOrderedAfter)).toEqual([true, true]);
  store.buildKeyOrder(1);
  expect([20, 29, 30].map(isOrderedAfter)).toEqual([true, true, false]);
});
