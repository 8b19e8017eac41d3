import { lessons } from './lessons.ts';
import { hasDiff } from './play.ts';
import { type LessonPosition, shownScene, shownSceneSteps, stepForward, withLineDeleted } from './position.ts';
import type { Rule } from './rules.ts';

/** The text beside the lesson board: a question, and an answer that stays hidden until the scene has played. */
export interface Narration {
  readonly question: string;
  readonly answer: string;
  readonly isAnswerHidden: boolean;
  /** The rule behind the answer; null while the answer is hidden. */
  readonly rule: Rule | null;
}

export function buildNarration(position: LessonPosition): Narration {
  // The hidden answer is laid out in advance, so that nothing moves when it is revealed.
  const after = position.isAtQuestion ? stepForward(position) : position;
  const scene = shownScene(position);
  if (position.userCommands !== null || scene === undefined)
    return { question: '', answer: '', isAnswerHidden: false, rule: null };
  const hasDiverged = position.deletedLesson > 0 && shownSceneSteps(after).some(hasDiff);
  const showsConsequence =
    hasDiverged &&
    position.deletedLesson === position.lesson &&
    withLineDeleted(position).commandsPlayed === after.commandsPlayed;
  const answer = hasDiverged ? `With the line: ${scene.after}` : scene.after;
  return {
    question: scene.before,
    answer: showsConsequence ? (lessons[position.deletedLesson - 1]?.then ?? '') : answer,
    isAnswerHidden: position.isAtQuestion,
    rule: position.isAtQuestion || showsConsequence ? null : scene.rule,
  };
}
