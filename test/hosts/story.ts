import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect } from 'vitest';

/** Helpers for tests that follow a guide step by step. */

/** Makes the suite's tests the steps of one story: a failed step skips the rest, and so does a failed `check`. */
export function runAsStory(check?: () => Promise<unknown>): void {
  let hasFailed = false;
  beforeEach(({ skip, onTestFailed }) => {
    skip(hasFailed, 'an earlier step failed');
    onTestFailed(() => {
      hasFailed = true;
    });
  });
  afterEach(async ({ task }) => {
    if (!hasFailed && task.result?.state !== 'fail') await check?.();
  });
}

/** Returns the code blocks in one section of a guide that have `marker` after their language. */
export function markedBlocks(marker: string, page: string, heading: string): string[] {
  const sections = readFileSync(join(import.meta.dirname, `../../docs/guides/${page}.md`), 'utf8').split(/^#+ /m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const blocks = [...section.matchAll(/^```\w+ (\w+)\n([\s\S]*?)\n```$/gm)].filter(([, word]) => word === marker);
  expect(blocks, `${page}: ${heading}`).not.toEqual([]);
  return blocks.map(([, , body = '']) => body);
}
