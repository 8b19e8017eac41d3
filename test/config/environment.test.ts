import { describe, expect, it } from 'vitest';
import { ENV_VARIABLES, readEnvironment } from '../../src/config/load.ts';
import { isMisspelling } from '../../src/config/misspelling.ts';

describe('environment variables', () => {
  it('are parsed as numbers only for numeric fields', () => {
    const { settings } = readEnvironment({ RAFTKV_CLUSTER: '42', RAFTKV_REQUEST_TIMEOUT_MS: '42' });
    expect(settings.map(({ value }) => value)).toEqual(['42', 42]);
  });

  it('are parsed as booleans only from true and false', () => {
    const values = ['true', 'false', 'no', '0', ''].map((text) => readEnvironment({ RAFTKV_FLUSH_ENABLED: text }));
    expect(values.map(({ settings }) => settings[0]?.value)).toEqual([true, false, 'no', '0', '']);
  });

  it('never look like misspellings of each other, so that an older release starts with a new one set', () => {
    const names = ENV_VARIABLES.map(({ name }) => name.replace('RAFTKV_', ''));
    for (const name of names) expect(names.filter((other) => isMisspelling(name, other))).toEqual([name]);
  });

  it('pass a malformed number through for the schema to reject', () => {
    for (const text of ['', '5 5', '0x10', '1e3', '5s', 'NaN', 'Infinity']) {
      expect(readEnvironment({ RAFTKV_REQUEST_TIMEOUT_MS: text }).settings[0]?.value).toBe(text);
    }
  });
});
