import { execFileSync } from 'node:child_process';
import { closeSync, constants, mkdtempSync, openSync, rmSync } from 'node:fs';
import { Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { expect, it, onTestFinished } from 'vitest';
import { createBackgroundOutput } from '../../../src/cli/terminal/blocking-output.ts';
import { platformHas } from '../../support/platform.ts';

it.runIf(platformHas('FIFOs')).each([
  ['a blocking pipe', 0],
  ['a pipe that another process has made non-blocking', constants.O_NONBLOCK],
])('writes everything in order to %s, whose reader is in the same process', async (_, flag) => {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-output-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  const reading = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  const writing = openSync(path, constants.O_WRONLY | flag);
  const output = createBackgroundOutput(writing);
  const lines = Array.from({ length: 3000 }, (_, i) => `${i}\n`.repeat(i % 100));
  for (const line of lines) output.write(line);
  output.write('', () => closeSync(writing));
  expect((await text(new Socket({ fd: reading, writable: false }))) === lines.join('')).toBe(true);
});

it.runIf(platformHas('POSIX paths'))('gets through more than 2 GiB of queued output', { tags: 'long' }, async () => {
  const descriptor = openSync('/dev/null', 'w');
  onTestFinished(() => closeSync(descriptor));
  const output = createBackgroundOutput(descriptor);
  const chunk = Buffer.alloc(1024 * 1024);
  for (let i = 0; i < 2200; i++) output.write(chunk);
  await new Promise((resolve) => output.end(resolve));
  expect(output.writableLength).toBe(0);
});
