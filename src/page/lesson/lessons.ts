import { type Block, blocksOf } from '../../scenario/blocks.ts';
import list from './lessons.json' with { type: 'json' };

/** The numbered transcripts, in order; put here by the build (scripts/page.js). */
declare const TRANSCRIPTS: readonly string[];

/** Commands that belong together, with what is said before them, and after it is seen what comes of them. */
export interface Scene {
  readonly before: string;
  readonly commands: readonly string[];
  readonly after: string;
}

/** One line of `src/raft`, in the function `within`. */
interface Deletion {
  readonly file: string;
  readonly within: string;
  readonly line: string;
}

/** The texts are those of docs/raft-tour.md. */
export interface Lesson {
  readonly title: string;
  readonly question: string;
  readonly answer: string;
  /** Functions of `src/raft`, by file. */
  readonly read: string;
  /** The first block of the transcript, played before the first question. */
  readonly setup: readonly string[];
  /** The last one asks for the answer to the lesson's question. */
  readonly scenes: readonly Scene[];
  readonly delete: Deletion;
  /** What that line is for. */
  readonly does: string;
  /** What happens without it. */
  readonly then: string;
}

const LAST_QUESTION = 'You have seen it all. What is your answer to the question above?';

export const lessons: readonly Lesson[] = list.map((lesson, i) => {
  const [setup, ...blocks] = blocksOf(TRANSCRIPTS[i] ?? '');
  const [first, ...scenes] = groupIntoScenes(blocks);
  const opening = `${setup?.comment} ${first?.before}`;
  return {
    ...lesson,
    setup: setup?.commands ?? [],
    scenes: [
      ...(first === undefined ? [] : [{ ...first, before: opening }]),
      ...scenes,
      { before: LAST_QUESTION, commands: ['state'], after: lesson.answer },
    ],
  };
});

/** A block without commands ends the scene before it. */
function groupIntoScenes(blocks: readonly Block[]): Scene[] {
  const scenes: Scene[] = [];
  for (const { comment, commands } of blocks) {
    const last = scenes.at(-1);
    if (commands.length > 0 || last === undefined) scenes.push({ before: comment, commands, after: '' });
    else scenes[scenes.length - 1] = { ...last, after: comment };
  }
  return scenes;
}

/** How many commands come before the scene at `index`. */
export function sceneStartIndex({ setup, scenes }: Lesson, index: number): number {
  return scenes.slice(0, index).reduce((sum, { commands }) => sum + commands.length, setup.length);
}
