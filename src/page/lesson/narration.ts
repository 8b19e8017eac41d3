import { type LessonPosition, shownScene } from './position.ts';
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
  const scene = shownScene(position);
  if (position.userCommands !== null || scene === undefined)
    return { question: '', answer: '', isAnswerHidden: false, rule: null };
  return {
    question: scene.before,
    // The hidden answer is laid out in advance, so that nothing moves when it is revealed.
    answer: scene.after,
    isAnswerHidden: position.isAtQuestion,
    rule: position.isAtQuestion ? null : scene.rule,
  };
}
