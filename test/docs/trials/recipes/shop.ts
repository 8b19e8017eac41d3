/** The trials of examples/shop.js. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { expect, onTestFinished } from 'vitest';
import { LARGE_ID, ROOT, type Table, type TrialContext, USER_TEXT } from '../trial.ts';
import { fill, MANY, times, valuesOf } from './support.ts';

/** Starts the shop, and puts milk into the cart of one visitor. */
async function visitShop({ server, store }: TrialContext) {
  const program = spawn(process.execPath, ['examples/shop.js', '0', `127.0.0.1:${server.port}`], { cwd: ROOT });
  const closed = once(program, 'close');
  onTestFinished(async () => {
    program.kill();
    await closed;
  });
  program.stderr.pipe(process.stderr);
  const [address] = /http:\S+\d/.exec(String(await Promise.race([once(program.stdout, 'data'), closed]))) ?? [];
  let cookie = '';
  const post = async (path: string) => {
    const response = await fetch(`${address}${path}`, { method: 'POST', headers: { cookie } });
    cookie ||= response.headers.get('set-cookie')?.split(';')[0] ?? '';
    return { status: response.status, body: await response.json() };
  };
  await post('/cart/milk');
  const [cartKey = ''] = (await store.list('cart:')).keys();
  return { post, cartKey };
}

export const SHOP: Table = {
  'examples/shop.js': {
    async repeats(context) {
      const { post } = await visitShop(context);
      const [first, second] = await context.repeat(() => post('/orders'));
      expect([first?.status, second]).toEqual([201, first]);
      expect(await context.store.get('stock:milk')).toBe('99');
      await expect.poll(() => valuesOf(context.store, 'confirmed:')).toHaveLength(1);
    },
    async expires(context) {
      const { post, cartKey } = await visitShop(context);
      await context.store.touch(cartKey, 1);
      context.pass(2);
      expect(await post('/orders')).toEqual({ status: 400, body: { error: 'the cart is empty' } });
      expect(await post('/cart/tea')).toEqual({ status: 200, body: ['tea'] });
      expect((await post('/orders')).status).toBe(201);
      expect((await context.store.getItem(cartKey))?.ttlSeconds).toBeGreaterThan(0);
    },
    async grows(context) {
      await fill(context.store, 'stock:', MANY + 1);
      const { post, cartKey } = await visitShop(context);
      // Skips most of the clicks. A cart that accepts an article can also be ordered.
      const setCart = (count: number) =>
        context.store.setJson(cartKey, { id: `${count}`, articles: times(count, (i) => `${i + 1}`) });
      await setCart(MANY);
      expect(await post('/cart/tea')).toEqual({ status: 409, body: { error: 'the cart is full' } });
      await setCart(499);
      expect([(await post('/cart/tea')).status, (await post('/cart/tea')).status]).toEqual([200, 409]);
      expect((await post('/orders')).status).toBe(201);
      expect(await context.store.get('stock:tea')).toBe('4');
    },
    async inputs(context) {
      await context.store.set('stock:milk', `${LARGE_ID}`);
      const { post } = await visitShop(context);
      for (const article of [USER_TEXT, '__proto__', '-1'])
        expect((await post(`/cart/${encodeURIComponent(article)}`)).status).toBe(404);
      expect((await post('/orders')).status).toBe(201);
      for (let i = 0; i < 6; i++) await post('/cart/tea');
      expect(await post('/orders')).toEqual({ status: 409, body: { error: 'there is not enough tea' } });
      expect(await valuesOf(context.store, 'stock:')).toEqual([`${LARGE_ID - 1n}`, '5']);
    },
  },
};
