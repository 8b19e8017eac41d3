import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { played } from '../../src/scenario/blocks.ts';

/**
 * Plays the scenarios of transcripts/ and compares what comes of them with what is written there. The language is
 * described in src/scenario/transcript.ts. After a change that is meant, write them again and read the difference:
 *
 *   RAFT_TRANSCRIPTS=write npx vitest run test/raft/transcript.test.ts
 */
const directory = join(import.meta.dirname, 'transcripts');
const rewrites = process.env['RAFT_TRANSCRIPTS'] === 'write';

describe('the transcript', () => {
  for (const name of readdirSync(directory)) {
    it(`${name} tells what happens`, () => {
      const path = join(directory, name);
      const text = readFileSync(path, 'utf8');
      const result = played(text);
      if (rewrites) writeFileSync(path, result);
      else expect(result).toBe(text);
    });
  }
});
