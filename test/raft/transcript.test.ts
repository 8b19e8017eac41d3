import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { replayTranscript } from '../../src/scenario/blocks.ts';

/**
 * Replays the scenarios in transcripts/ and compares the output with the recorded output. src/scenario/transcript.ts
 * documents the commands. After an intentional change, regenerate the transcripts and review the diff:
 *
 *   RAFT_TRANSCRIPTS=write npx vitest run test/raft/transcript.test.ts
 */
const directory = join(import.meta.dirname, 'transcripts');
const rewrites = process.env['RAFT_TRANSCRIPTS'] === 'write';

describe('the transcript', () => {
  for (const name of readdirSync(directory).filter((each) => !each.startsWith('.'))) {
    it(`${name} matches its recorded output`, () => {
      const path = join(directory, name);
      const text = readFileSync(path, 'utf8');
      const result = replayTranscript(text);
      if (rewrites) writeFileSync(path, result);
      else expect(result).toBe(text);
    });
  }
});
