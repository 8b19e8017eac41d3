import { type Block, parseBlocks } from '../../scenario/blocks.ts';
import list from './lessons.json' with { type: 'json' };
import { type Rule, ruleNamed } from './rules.ts';

/** Builds the lessons by combining their text (lessons.json) with the scenes of the corresponding Raft transcripts. */

/** The text of each lesson's transcript, in lesson order. Injected by the build (scripts/page.js). */
declare const TRANSCRIPTS: readonly string[];

/** A group of commands, with the question shown before they run and the explanation shown afterward. */
export interface Scene {
  readonly before: string;
  readonly commands: readonly string[];
  readonly after: string;
  /** The rule that explains the outcome; null for the lesson's final question. */
  readonly rule: Rule | null;
}

/** The line that a lesson deletes, in the function named by `within`. `file` is relative to `src/raft`. */
interface Deletion {
  readonly file: string;
  readonly within: string;
  readonly line: string;
  /** What takes the line's place, if the mistake is a wrong line rather than a missing one. */
  readonly replacement?: string | undefined;
}

/** One lesson. Its text matches docs/internals/raft-lessons.md. */
export interface Lesson {
  /**
   * Names the lesson in links, so it changes whenever the cluster of a step does, or a link would replay another run.
   */
  readonly id: string;
  readonly title: string;
  readonly question: string;
  readonly answer: string;
  /** Suggested reading: the relevant functions in `src/raft`, grouped by file. */
  readonly read: string;
  /** The commands in the transcript's first block, which run before the first question. */
  readonly setup: readonly string[];
  /** The scenes in order. The last one reveals the answer to the lesson's question. */
  readonly scenes: readonly Scene[];
  readonly delete: Deletion;
  /** Explains what the line in `delete` does. */
  readonly does: string;
  /** The steps that are played once that line is deleted, from the first scene that differs. */
  readonly experiment: readonly ExperimentStep[];
  /** The result of the experiment, which answers its last step. */
  readonly then: string;
  /** The scenes to step through: from index `start` up to, but not including, `end`. */
  readonly range: { readonly start: number; readonly end: number };
}

/** Replays the commands of one or more consecutive scenes, with a text that describes the modified run. */
export interface ExperimentStep {
  readonly firstScene: number;
  readonly lastScene: number;
  readonly question: string;
  readonly answer?: string | undefined;
}

const LAST_QUESTION = 'That was the last step. How would you answer the question above?';

export const lessons: readonly Lesson[] = list.map((lesson, i) => {
  const [setup, ...blocks] = parseBlocks(TRANSCRIPTS[i] ?? '');
  const [first, ...rest] = groupIntoScenes(blocks, lesson.rules);
  const opening = `${setup?.comment} ${first?.before}`;
  const scenes = [
    ...(first === undefined ? [] : [{ ...first, before: opening }]),
    ...rest,
    { before: LAST_QUESTION, commands: ['state'], after: lesson.answer, rule: null },
  ];
  return { ...lesson, setup: setup?.commands ?? [], scenes, range: { start: 0, end: scenes.length } };
});

/** Converts transcript blocks to scenes. A block without commands becomes the explanation of the preceding scene. */
function groupIntoScenes(blocks: readonly Block[], ruleIds: readonly string[]): Scene[] {
  const scenes: Scene[] = [];
  for (const { comment, commands } of blocks) {
    const last = scenes.at(-1);
    if (commands.length > 0 || last === undefined)
      scenes.push({ before: comment, commands, after: '', rule: ruleNamed(ruleIds[scenes.length] ?? '') });
    else scenes[scenes.length - 1] = { ...last, after: comment };
  }
  return scenes;
}

/** Returns the number of commands that precede the scene at `index`, including the setup commands. */
export function sceneStartIndex({ setup, scenes }: Lesson, index: number): number {
  return scenes.slice(0, index).reduce((sum, { commands }) => sum + commands.length, setup.length);
}
