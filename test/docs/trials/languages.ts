/** The Python client, with the `buy` function of its docstring, and the scripts `sell.sh` and `claim.sh`. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { hasPython } from '../../support/python.ts';
import { blocksOf } from './guide-code.ts';
import { LARGE_ID, ROOT, type Table, type TrialContext, USER_TEXT } from './trial.ts';

const read = (file: string) => readFileSync(join(ROOT, file), 'utf8');

const [buy = ''] = /^ {8}def buy\([\s\S]*?\n\n/m.exec(read('examples/raftkv.py')) ?? [];
const PYTHON_START = `
import json, sys, raftkv
from raftkv import RaftkvError
raftkv.NODE_TIMEOUT_SECONDS = 120
store, args = raftkv.Store([sys.argv[1]], timeout=120), sys.argv[2:]
def code_of(call):
    try: return call()
    except RaftkvError as error: return error.code
${buy.replace(/^ {8}/gm, '')}`;

/** Returns the value of the variable `result` after the code has run. */
async function python({ run, port }: TrialContext, code: string, ...args: string[]): Promise<unknown> {
  const program = `${PYTHON_START}\n${code}\nprint(json.dumps(result))`;
  const variables = { PYTHONPATH: join(ROOT, 'examples'), PYTHONUTF8: '1' };
  const { stdout, stderr } = await run('python3', ['-Bc', program, `127.0.0.1:${port}`, ...args], variables);
  expect(stderr).toBe('');
  return JSON.parse(stdout);
}

/** Runs a script of the guide, and returns its exit code. */
async function runScript({ run, port }: TrialContext, name: string, ...args: string[]): Promise<number> {
  const [shown = ''] = blocksOf('other-languages', new RegExp(`^# ${name}`, 'm'));
  const script = shown.replace(/1521[123]\b/g, `${port}`).replace(/-m 3\b/g, '-m 120');
  return (await run('sh', ['-c', script, name, ...args])).code;
}

const sell = (context: TrialContext, order: string) => runScript(context, 'sell.sh', order);
const claim = (context: TrialContext, job: string, id: string) => runScript(context, 'claim.sh', job, id);
const lacksCurl = spawnSync('curl', ['--version']).error !== undefined && 'curl';

export const LANGUAGES: Table = {
  'examples/raftkv.py': {
    lacks: !hasPython && 'Python',
    async repeats(context) {
      const { store, repeat } = context;
      // With one seat, the repetition finds none left. With two, it could take another.
      for (const seats of [1, 2]) {
        await store.set('seats', `${seats}`);
        const code = `result = [code_of(lambda: buy(args[0])), store.sum('visits', request_id=args[0])]`;
        expect(await repeat(() => python(context, code, `order-${seats}`))).toEqual(Array(2).fill(['sold', seats]));
        expect(await store.get('seats')).toBe(`${seats - 1}`);
      }
    },
    async expires(context) {
      // The node ends the TTL when the program writes the key `pass`, and then deletes that key.
      await context.store.set('session', 'ada', { ttlSeconds: 60 });
      const result = python(
        context,
        `
def outlive_ttl():
    store.set('pass', '')
    while store.get('pass'): raftkv._pause()
def rename(name):
    if name: outlive_ttl()
    return [{'op': 'set', 'key': 'session', 'value': name.title(), 'keepTtl': True}] if name else []
store.transact(['session'], rename)
with store.lock('lock:a', ttl=60) as held:
    held._ended.set()
    outlive_ttl()
    result = [store.get('session'), code_of(lambda: held.commit([{'op': 'set', 'key': 'late', 'value': ''}]))]`,
      );
      for (const _ of ['transact', 'lock']) {
        await expect.poll(() => context.store.get('pass'), { timeout: 120_000 }).toBe('');
        context.pass(62);
        await context.store.delete('pass');
      }
      expect([await result, await context.store.get('late')]).toEqual([[null, 'LOCK_LOST'], null]);
    },
    async grows(context) {
      await Promise.all(Array.from({ length: 2500 }, (_, i) => context.store.set(`row:${i}`, 'x')));
      const code = `
followed = len(next(store.follow('row:')))
too_large = code_of(lambda: store.commit({'op': 'delete', 'key': key} for key in store.keys('row:')))
result = [followed, too_large, len(set(store.keys('row:')))]`;
      expect(await python(context, code)).toEqual([2500, 'REQUEST_INVALID', 2500]);
    },
    async inputs(context) {
      await context.store.set('seats', '9');
      const code = `
text, large, odd = args[0], int(args[1]), ['a/../b', '..', 'a?b#c', '%41', 'a+b&cluster=x', '名']
store.set('text', text)
for key in odd: store.set(key, key)
result = {
    'value': store.get('text').value == text == next(store.follow('text'))['text'].value,
    'keys': [key for key in odd if store.get(key).value != key or key not in store.keys(key)],
    'sums': [str(store.sum('n', by)) for by in (large, -1, -large)],
    'sales': [code_of(lambda: buy(name)) for name in (text, 'a/b', 'a/b', large, large + 1)],
}`;
      expect(await python(context, code, USER_TEXT, `${LARGE_ID}`)).toEqual({
        value: true,
        keys: [],
        sums: [`${LARGE_ID}`, `${LARGE_ID - 1n}`, '0'],
        sales: ['REQUEST_INVALID', 'sold', 'sold', 'sold', 'sold'],
      });
      expect(await context.store.get('seats')).toBe('6');
    },
  },

  'docs/guides/other-languages.md sell.sh': {
    lacks: lacksCurl,
    async repeats(context) {
      expect(await context.repeat(() => sell(context, '1042'))).toEqual([0, 0]);
      expect(await context.store.get('seats:sold')).toBe('1');
    },
    async expires(context) {
      expect(await sell(context, '1042')).toBe(0);
      // The cluster forgets the request ID, but the marker stays.
      context.pass(1500);
      expect(await sell(context, '1042')).toBe(0);
      expect(await context.store.get('seats:sold')).toBe('1');
    },
    grows: 'It writes two small items in one request, and at most 100 markers.',
    async inputs(context) {
      for (const order of ['', '1"', '-1', USER_TEXT]) expect(await sell(context, order), order).toBe(2);
      for (const order of [LARGE_ID, LARGE_ID + 1n]) expect(await sell(context, `${order}`)).toBe(0);
      expect(await context.store.get('seats:sold')).toBe('2');
    },
  },

  'docs/guides/other-languages.md claim.sh': {
    lacks: lacksCurl,
    async repeats(context) {
      let workerCount = 0;
      expect((await context.repeat(() => claim(context, 'a', `worker-${workerCount++}`))).sort()).toEqual([0, 1]);
      expect(await context.repeat(() => claim(context, 'b', 'one-worker'))).toEqual([0, 0]);
    },
    async expires(context) {
      expect(await claim(context, 'a', 'first')).toBe(0);
      // The cluster forgets the request ID long before the claim ends.
      context.pass(1500);
      expect([await claim(context, 'a', 'first'), await claim(context, 'a', 'second')]).toEqual([1, 1]);
    },
    grows: 'It writes one small item in one request. A job name that is too long for a key is among its inputs.',
    async inputs(context) {
      const jobs = ['a#1', 'a#2', 'a?b', 'aA', 'a%41', 'a/../victim', 'a[1-2]', `O'Hara"$(x)*名`, '-1', `${LARGE_ID}`];
      for (const [i, job] of jobs.entries()) {
        expect([job, await claim(context, job, `${i}&a`), await claim(context, job, `${i}&b`)]).toEqual([job, 0, 1]);
        expect((await context.store.getItem(`claim:${job}`))?.ttlSeconds).toBeGreaterThan(0);
      }
      expect([await claim(context, '', 'empty'), await claim(context, USER_TEXT, 'long')]).toEqual([2, 2]);
    },
  },
};
