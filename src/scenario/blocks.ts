import { Transcript } from './transcript.ts';

/**
 * Parses and replays transcripts. A transcript consists of blocks separated by blank lines. A block has a comment,
 * commands, a `----` line and the commands' output, or else just a comment.
 */
export interface Block {
  /** The block's comment, joined into one paragraph without the `#` markers. */
  readonly comment: string;
  readonly commands: readonly string[];
}

const SEPARATOR = '----';

export function parseBlocks(text: string): Block[] {
  return splitIntoBlockInputs(text).map((head) => ({
    comment: head.flatMap((line) => (line.startsWith('#') ? [line.slice(1).trim()] : [])).join(' '),
    commands: stripCommentLines(head),
  }));
}

/** Runs a transcript's commands, and returns its text with the expected output replaced by the actual output. */
export function replayTranscript(text: string): string {
  const transcript = new Transcript();
  const blocks = splitIntoBlockInputs(text).map((head) => {
    const commands = stripCommentLines(head);
    if (commands.length === 0) return head.join('\n');
    const shown = commands.flatMap((command) => transcript.run(command));
    return [...head, SEPARATOR, ...(shown.length > 0 ? shown : ['ok'])].join('\n');
  });
  return `${blocks.join('\n\n')}\n`;
}

/** Splits a transcript into blocks, and returns the lines of each block before its `----` separator. */
function splitIntoBlockInputs(text: string): string[][] {
  return text
    .trimEnd()
    .split(/\n\n+/)
    .map((block) => {
      const lines = block.split('\n');
      const end = lines.indexOf(SEPARATOR);
      return end < 0 ? lines : lines.slice(0, end);
    });
}

const stripCommentLines = (head: readonly string[]): string[] => head.filter((line) => !line.startsWith('#'));
