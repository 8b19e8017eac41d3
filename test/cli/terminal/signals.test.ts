import { expect, it } from 'vitest';
import { watchForNpmExit } from '../../../src/cli/terminal/signals.ts';
import { createManualClock } from '../../support/manual-clock.ts';

it('watches npm if npm started this process, unless a script left it in the background', () => {
  const watched = [
    {},
    { npm_command: 'exec', npm_lifecycle_script: 'raftkv' },
    { npm_command: 'run-script', npm_lifecycle_script: 'raftkv spawn' },
    { npm_command: 'run-script', npm_lifecycle_script: 'raftkv spawn & ' },
    { npm_command: 'run', npm_lifecycle_script: 'raftkv spawn' },
    { npm_command: 'start', npm_lifecycle_script: 'node bin/raftkv.js spawn' },
    { npm_command: 'install' },
  ].map((environment) => {
    const { clock, pending } = createManualClock();
    watchForNpmExit(environment, clock, () => {});
    return pending();
  });
  expect(watched).toEqual([0, 1, 1, 0, 1, 1, 0]);
});
