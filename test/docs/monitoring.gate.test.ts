import { spawnSync } from 'node:child_process';
import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';

/** Checks the alert rules with `promtool`. For scraping real nodes, see test/cluster/monitoring.long.test.ts. */
const RULES = resolve(import.meta.dirname, '../../deploy/prometheus');
const installed = spawnSync('promtool', ['--version']).error === undefined;
if (!installed) console.warn("skipped: no promtool on this machine (Debian's prometheus)");

describe.skipIf(!installed)('the alert rules', () => {
  it.each([
    ['are valid', 'check', 'raftkv.rules.yml'],
    ['fire when they should, and not before', 'test', 'raftkv.rules.test.yml'],
  ])('%s', (_, command, file) => {
    const { status, stdout, stderr } = spawnSync('promtool', [command, 'rules', file], {
      cwd: RULES,
      encoding: 'utf8',
    });
    expect(status, `${stdout}${stderr}`).toBe(0);
  });
});
