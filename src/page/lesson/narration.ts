import { lessons } from './lessons.ts';
import { hasDiff } from './play.ts';
import {
  completedSceneCount,
  type LessonPosition,
  lastSteps,
  lessonOf,
  replay,
  stepForward,
  withLineDeleted,
} from './position.ts';

/** The text beside the lesson board: a question, and an answer that stays hidden until the scene has played. */
export interface Narration {
  readonly question: string;
  readonly answer: string;
  readonly isAnswerHidden: boolean;
}

const FREE_PLAY_PROMPT =
  'Click a message, a disk or any other button. With unmodified code, no committed entry is lost as long as a majority of nodes keep their disks.';

export function buildNarration(position: LessonPosition): Narration {
  const lesson = lessonOf(position);
  // The hidden answer is laid out in advance, so that nothing moves when it is revealed.
  const after = position.isAtQuestion ? stepForward(position) : position;
  const scene = lesson?.scenes[completedSceneCount(after) - 1];
  if (position.userCommands !== null || scene === undefined)
    return { question: FREE_PLAY_PROMPT, answer: '', isAnswerHidden: false };
  const hasDiverged = position.deletedLesson > 0 && lastSteps(after, replay(after)).some(hasDiff);
  const showsConsequence = hasDiverged && withLineDeleted(position).commandsPlayed === after.commandsPlayed;
  const answer = hasDiverged ? `With the line: ${scene.after}` : scene.after;
  return {
    question: scene.before,
    answer: showsConsequence ? (lessons[position.deletedLesson - 1]?.then ?? '') : answer,
    isAnswerHidden: position.isAtQuestion,
  };
}
