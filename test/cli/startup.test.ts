import { execFile } from 'node:child_process';
import { resolve } from 'node:path';
import { promisify } from 'node:util';
import { expect, it } from 'vitest';
import { configFor, serveCluster, tempFile } from './served-cluster.ts';

const BIN = resolve(import.meta.dirname, '../../bin/raftkv.js');

/** Runs the command, and prints each use of something that takes milliseconds to load. */
const REPORT_SLOW_LOADS = `
  const Module = require('node:module');
  Module.prototype.require = new Proxy(Module.prototype.require, {
    apply(load, module, [name]) {
      if (name === 'node:tls') console.error(name);
      return load.call(module, name);
    },
  });
  Intl.NumberFormat = new Proxy(Intl.NumberFormat, {
    construct(Original, args) {
      console.error('Intl.NumberFormat');
      return new Original(...args);
    },
  });
  require(${JSON.stringify(BIN)});`;

it('raftkv cli reads an item over a plain connection without loading TLS or locale data', async () => {
  const { port } = await serveCluster();
  const cli = (...words: string[]) =>
    promisify(execFile)(process.execPath, [tempFile(REPORT_SLOW_LOADS), 'cli', '-c', configFor([port]), ...words]);
  await cli('set', 'key', 'value');
  expect(await cli('get', 'key')).toEqual({ stdout: expect.stringContaining('value'), stderr: '' });
});
