import { describeCommand } from './command-text.ts';
import { lessons } from './lessons.ts';
import { hasDiff } from './play.ts';
import {
  completedSceneCount,
  lastSteps,
  lessonOf,
  type Position,
  replay,
  stepForward,
  withLineDeleted,
} from './position.ts';

/**
 * What is said beside the board: a question and its answer, which is covered until the reader has seen what happens.
 */
export interface Narration {
  readonly question: string;
  readonly answer: string;
  readonly isAnswerHidden: boolean;
}

const FREE_PLAY_PROMPT =
  'Press a message, a disk or any other button. With the whole code, nothing that was committed is lost while a majority keeps its disks.';

export function buildNarration(position: Position): Narration {
  const lesson = lessonOf(position);
  // The answer has its place from the beginning, so that nothing moves when it is uncovered.
  const after = position.isAtQuestion ? stepForward(position) : position;
  const scene = lesson?.scenes[completedSceneCount(after) - 1];
  if (position.userCommands !== null || scene === undefined)
    return { question: FREE_PLAY_PROMPT, answer: '', isAnswerHidden: false };
  const hasDiverged = position.deletedLesson > 0 && lastSteps(after, replay(after)).some(hasDiff);
  const isFirstDivergence = hasDiverged && withLineDeleted(position).commandsPlayed === after.commandsPlayed;
  const answer = hasDiverged && scene.after !== '' ? `With the line: ${scene.after}` : scene.after;
  return {
    question: scene.before || scene.commands.map(describeCommand).join(' '),
    answer: isFirstDivergence ? (lessons[position.deletedLesson - 1]?.then ?? '') : answer,
    isAnswerHidden: position.isAtQuestion,
  };
}
