/** The trials of docs/guides/shell-scripts.md. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { PATIENCE } from '../../server/clients/request-id-store.ts';
import { blocksOf, textOf } from './guide-code.ts';
import { LARGE_ID, type Table, type TrialContext, USER_TEXT } from './trial.ts';

const lacking = (program: string) => spawnSync(program, ['--help']).error !== undefined && program;

/** Saves the guide's scripts in the trial's folder, next to the reader's own commands. */
function install({ folder, run }: TrialContext, commands: Record<string, string> = {}) {
  const write = (name: string, text: string) => writeFileSync(join(folder, name), text, { mode: 0o755 });
  for (const script of blocksOf('shell-scripts', /^#!/)) write(/^# ([\w.]+)/m.exec(script)?.[1] ?? '', script);
  write('charge.sh', textOf('examples/charge.sh'));
  mkdirSync(join(folder, 'wrapper'));
  for (const [name, line] of Object.entries(commands)) write(name, `#!/bin/sh\n${line}\n`);
  const read = (name: string) => (existsSync(join(folder, name)) ? readFileSync(join(folder, name), 'utf8') : null);
  const until = (name: string, text: string) => expect.poll(() => read(name) === text, PATIENCE).toBe(true);
  /** Runs a script that never ends by itself, for as long as `work` takes. */
  const during = async (script: string, work: () => Promise<unknown>) => {
    const exited = run('sh', ['-c', `echo $$ >pid; exec ${script}`]);
    await expect.poll(() => read('pid'), PATIENCE).toMatch(/\n/);
    await work().finally(() => {
      process.kill(Number(read('pid')));
      return exited;
    });
  };
  return { write, read, until, during };
}

const REPORT = { 'report.sh': 'echo run >>runs', date: 'echo 2030-01-01' };
const ENDLESS_FIRST_RUN = 'seconds=600; [ -e runs ] && seconds=0; echo run >>runs; exec sleep $seconds';
const RELOAD = { 'reload.sh': 'echo reload >>reloads' };

export const SHELL_SCRIPTS: Table = {
  'docs/guides/shell-scripts.md daily.sh': {
    repeats: 'It runs under a lock, so the trial of cron.sh runs it.',
    async expires(context) {
      const { read } = install(context, REPORT);
      for (const seconds of [0, 90_000, 90_000]) {
        context.pass(seconds);
        await context.run('./daily.sh', ['report', './report.sh']);
      }
      expect(read('runs')).toBe('run\nrun\n');
    },
    grows: 'It stores one small marker for each run, and the marker expires.',
    async inputs(context) {
      const { run, store } = context;
      const { read } = install(context, REPORT);
      // None of these may run a job that it cannot record, or record a job that it has not run.
      const names = ['', 'a b', '名'.repeat(82), USER_TEXT];
      for (const args of [['report'], ...names.map((name) => [name, './report.sh'])])
        expect((await run('./daily.sh', args)).code, args.join()).toBe(2);
      expect({ runs: read('runs'), markers: await store.list('') }).toEqual({ runs: null, markers: new Map() });
      const odd = [`-é'"*$(x)`.padEnd(244, 'x'), 'printf', '%s', USER_TEXT];
      expect(await run('./daily.sh', odd)).toMatchObject({ code: 0, stdout: USER_TEXT });
      expect(await run('./daily.sh', odd)).toMatchObject({ code: 0, stdout: '' });
    },
  },

  'docs/guides/shell-scripts.md cron.sh': {
    async repeats(context) {
      const { read } = install(context, REPORT);
      const results = await context.repeat(() => context.run('./cron.sh'));
      expect({ codes: results.map(({ code }) => code), runs: read('runs') }).toEqual({ codes: [0, 0], runs: 'run\n' });
    },
    async expires(context) {
      const { read, until } = install(context, { ...REPORT, 'report.sh': ENDLESS_FIRST_RUN });
      const first = context.run('./cron.sh');
      await until('runs', 'run\n');
      context.pass(600);
      expect((await first).code).toBe(74);
      expect((await context.run('./cron.sh')).code).toBe(0);
      expect(read('runs'), 'the stopped job does not count as done').toBe('run\nrun\n');
    },
    grows: 'It stores only a lock, and the marker of daily.sh.',
    inputs: 'Its only input is the date. shell-scripts.gate.test.ts runs it past midnight and when the clocks change.',
  },

  'docs/guides/shell-scripts.md single.sh': {
    repeats: 'shell-scripts.gate.test.ts starts it twice, in "starts a standby only after the service has stopped".',
    async expires(context) {
      const { until } = install(context, { server: ENDLESS_FIRST_RUN });
      const holder = context.run('./single.sh');
      await until('runs', 'run\n');
      context.pass(16);
      expect((await holder).code).toBe(74);
    },
    grows: 'It stores only a lock.',
    inputs: 'It has no inputs.',
  },

  'docs/guides/shell-scripts.md watch.sh': {
    repeats: 'It only reads. The trial of apply.sh gives that script a value twice.',
    async expires(context) {
      const { store, pass } = context;
      const { read, until, during, write } = install(context, RELOAD);
      write('real.sh', read('apply.sh') ?? '');
      write('apply.sh', '#!/bin/sh\n./real.sh\necho $RAFTKV_FOLLOW_COUNT >count');
      await store.set('config:app', 'workers=4', { ttlSeconds: 60 });
      await during('./watch.sh', async () => {
        await until('count', '1\n');
        pass(61);
        await until('count', '0\n');
      });
      expect({ file: read('app.conf'), reloads: read('reloads') }).toEqual({ file: 'workers=4', reloads: 'reload\n' });
    },
    async grows(context) {
      const { until, during } = install(context, RELOAD);
      const large = 'workers=4\n'.repeat(90_000);
      await during('./watch.sh', async () => {
        for (let i = 0; i < 200; i++) await context.store.set('config:app', `${i}`);
        await context.store.set('config:app', large);
        await until('app.conf', large);
      });
    },
    async inputs(context) {
      const { until, during } = install(context, RELOAD);
      await context.store.set('config:app:other', 'other');
      await during('./watch.sh', async () => {
        for (const value of [`${USER_TEXT}\0\n\n`, '']) {
          await context.store.set('config:app', value);
          await until('app.conf', value);
        }
      });
    },
  },

  'docs/guides/shell-scripts.md apply.sh': {
    async repeats(context) {
      const { read } = install(context, RELOAD);
      // `follow` never lets two runs overlap.
      const line = 'for run in 1 2; do echo workers=4 | ./apply.sh || exit; done';
      expect((await context.run('sh', ['-c', line], { RAFTKV_FOLLOW_COUNT: '1' })).code).toBe(0);
      expect(read('app.conf')).toBe('workers=4\n');
    },
    expires: 'The trial of watch.sh runs it with a key that expires.',
    grows: 'The trial of watch.sh runs it with a large value.',
    inputs: 'The trial of watch.sh runs it with text from a user, and with an empty value.',
  },

  'docs/guides/shell-scripts.md buy.sh': {
    lacks: lacking('openssl'),
    async repeats(context) {
      install(context);
      await context.store.set('seats', '2');
      const results = await context.repeat(() => context.run('./buy.sh', ['order-1']));
      expect(results.map(({ stdout }) => stdout)).toEqual(['1 left\n', '1 left\n']);
    },
    expires: 'Its only step is charge.sh, which has this trial.',
    grows: 'Its only step is charge.sh, which has this trial.',
    async inputs(context) {
      install(context);
      await context.store.set('seats', `${LARGE_ID}`);
      expect(await context.run('./buy.sh')).toMatchObject({ code: 2, stdout: '' });
      expect(await context.run('./buy.sh', [USER_TEXT])).toMatchObject({ code: 0, stdout: `${LARGE_ID - 1n} left\n` });
    },
  },

  'docs/guides/shell-scripts.md append.sh': {
    lacks: lacking('jq'),
    async repeats(context) {
      install(context);
      await context.store.set('list', 'ab');
      const results = await context.repeat(() => context.run('./append.sh', ['list', 'b']));
      expect(results.map(({ code }) => code)).toEqual([0, 0]);
      expect(await context.store.get('list')).toBe('ab,b');
    },
    async expires(context) {
      const pause = 'case $3 in cas) echo >paused; until [ -e resume ]; do sleep 0.05; done ;; esac';
      const { until, write } = install(context, { 'wrapper/raftkv': `${pause}\nexec ./raftkv "$@"` });
      await context.store.set('list', 'old', { ttlSeconds: 60 });
      const appended = context.run('sh', ['-c', 'PATH=$PWD/wrapper:$PATH ./append.sh list new']);
      await until('paused', '\n');
      context.pass(61);
      write('resume', '');
      expect((await appended).code).toBe(0);
      expect(await context.store.get('list')).toBe('new');
    },
    async grows(context) {
      install(context);
      // More than one argument of a command can hold.
      const list = Array.from({ length: 50_000 }, (_, i) => `word${i}`).join();
      await context.store.set('list', list);
      expect(await context.run('./append.sh', ['list', 'new'])).toMatchObject({ code: 0 });
      expect(await context.store.get('list')).toBe(`${list},new`);
    },
    async inputs(context) {
      install(context);
      await context.store.set('-list', '');
      const words = [`${USER_TEXT}\n`, `${LARGE_ID}`, '-1'];
      for (const word of words) await context.run('./append.sh', ['-list', word]);
      expect(await context.store.get('-list')).toBe(words.join());
      for (const word of ['', 'a,b']) expect((await context.run('./append.sh', ['-list', word])).code).toBe(2);
    },
  },
};
