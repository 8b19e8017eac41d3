import { experiments, uncaptionedLessons } from './experiments.ts';
import { type Lesson, lessons, type Scene, sceneStartIndex } from './lessons.ts';
import { type CommandResult, play } from './play.ts';
import { durationMsOf, undo } from './timeline.ts';

/** Navigation within the lessons: the reader's position, and the moves between positions. */

/** The reader's position in the lessons. Everything on the page is derived from it. */
export interface LessonPosition {
  /** The lesson number, from 1; 0 for the live cluster, which is free play without a lesson. */
  readonly lesson: number;
  /** How many of the lesson's commands have been played. */
  readonly commandsPlayed: number;
  /** How much of the next command has been played, if it is a `run`. */
  readonly msPlayed: number;
  /** True while the question for the next scene is shown; false while the outcome of the last scene is shown. */
  readonly isAtQuestion: boolean;
  /** Commands entered in free play, which run after the lesson's commands; null while following the lesson. */
  readonly userCommands: readonly string[] | null;
  /** The lesson whose line is deleted; 0 for none. */
  readonly deletedLesson: number;
}

/**
 * The live cluster starts without PreVote and CheckQuorum, which a reader of the paper does not know. It starts shortly
 * before the first timeout, so that the reader need not wait for something to happen.
 */
export const liveSetup = (seed: number): string[] => [`cluster 5 seed=${seed}`, 'prevote off', 'run 90'];
const LIVE_SETUP = liveSetup(1);

/** How far one step goes in free play: less than a message's flight, so that no message passes unseen. */
export const STEP_MS = 5;

export const lessonStart = (lesson: number): LessonPosition => ({
  lesson,
  commandsPlayed: lessons[lesson - 1]?.setup.length ?? LIVE_SETUP.length,
  msPlayed: 0,
  isAtQuestion: true,
  userCommands: lesson === 0 ? [] : null,
  deletedLesson: 0,
});

export function lessonOf({ lesson, deletedLesson }: LessonPosition): Lesson | undefined {
  if (deletedLesson === 0) return lessons[lesson - 1];
  return (deletedLesson === lesson ? experiments : uncaptionedLessons)[lesson - 1];
}

export function completedSceneCount(position: LessonPosition): number {
  const lesson = lessonOf(position);
  if (lesson === undefined) return 0;
  return lesson.scenes.filter((_, i) => sceneStartIndex(lesson, i + 1) <= position.commandsPlayed).length;
}

export function nextScene(position: LessonPosition): Scene | undefined {
  const lesson = lessonOf(position);
  const index = completedSceneCount(position);
  return lesson !== undefined && index < lesson.range.end ? lesson.scenes[index] : undefined;
}

export const isLessonEnd = (position: LessonPosition): boolean =>
  position.userCommands === null && !position.isAtQuestion && nextScene(position) === undefined;

function scriptedCommandsOf(position: LessonPosition): readonly string[] {
  const lesson = lessonOf(position);
  return lesson === undefined ? LIVE_SETUP : [lesson.setup, ...lesson.scenes.map(({ commands }) => commands)].flat();
}

/** The commands that lead to this position. The simulation is deterministic, so going back means running fewer. */
export function commandsOf(position: LessonPosition): string[] {
  return [
    ...scriptedCommandsOf(position).slice(0, position.commandsPlayed),
    ...(position.msPlayed > 0 ? [`run ${position.msPlayed}`] : []),
    ...(position.userCommands ?? []),
  ];
}

export const nextCommandOf = (position: LessonPosition): string | undefined =>
  scriptedCommandsOf(position)[position.commandsPlayed];

/** Whether simulated time passes in this lesson. In the others, every message waits for a command. */
export const isTimed = (position: LessonPosition): boolean =>
  scriptedCommandsOf(position).some((command) => durationMsOf(command) > 0);

const shownSceneIndex = (position: LessonPosition): number =>
  completedSceneCount(position) - (position.isAtQuestion ? 0 : 1);

/** The scene whose question is shown. */
export const shownScene = (position: LessonPosition): Scene | undefined =>
  lessonOf(position)?.scenes[shownSceneIndex(position)];

/** The position of the first command of `shownScene`. */
export function shownSceneStartIndex(position: LessonPosition): number {
  const lesson = lessonOf(position);
  return lesson === undefined ? 0 : sceneStartIndex(lesson, shownSceneIndex(position));
}

/** The played commands of the scene whose question is shown, with their output. */
export function shownSceneSteps(position: LessonPosition): CommandResult[] {
  return play(commandsOf(position), position.deletedLesson).slice(shownSceneStartIndex(position));
}

/** Returns the value that `commandsPlayed` will have at the end of the next scene. */
export function nextSceneEndIndex(position: LessonPosition): number {
  const lesson = lessonOf(position);
  return lesson === undefined ? 0 : sceneStartIndex(lesson, completedSceneCount(position) + 1);
}

/**
 * Advances from a question to its outcome, from an outcome to the next question, or from the end of a lesson to the
 * next lesson.
 */
export function stepForward(position: LessonPosition): LessonPosition {
  if (position.isAtQuestion)
    return { ...position, commandsPlayed: nextSceneEndIndex(position), msPlayed: 0, isAtQuestion: false };
  if (nextScene(position) !== undefined) return { ...position, isAtQuestion: true };
  return lessonStart((position.lesson + 1) % (lessons.length + 1));
}

/**
 * Goes back one step in the lesson, or undoes a command or some time in free play. Returns the same position if there
 * is nothing to go back to.
 */
export function stepBack(position: LessonPosition): LessonPosition {
  const { userCommands, isAtQuestion } = position;
  const lesson = lessonOf(position);
  if (userCommands !== null && userCommands.length > 0)
    return { ...position, userCommands: undo(userCommands, STEP_MS) };
  if (lesson === undefined) return position;
  if (userCommands !== null) return leaveFreePlay(position);
  const completed = completedSceneCount(position);
  const sceneStart = sceneStartIndex(lesson, completed);
  if (position.commandsPlayed > sceneStart || position.msPlayed > 0)
    return { ...position, commandsPlayed: sceneStart, msPlayed: 0 };
  const isAtStart = completed === 0 || completed === lesson.range.start;
  if (isAtQuestion) return isAtStart ? position : { ...position, isAtQuestion: false };
  return { ...position, commandsPlayed: sceneStartIndex(lesson, completed - 1), isAtQuestion: true };
}

/**
 * Switches to free play. Commands already played from an unfinished scene become user commands, so they can be undone
 * one by one.
 */
export function enterFreePlay(position: LessonPosition): LessonPosition {
  const lesson = lessonOf(position);
  if (lesson === undefined) return position;
  const sceneStart = sceneStartIndex(lesson, completedSceneCount(position));
  return {
    ...position,
    commandsPlayed: sceneStart,
    msPlayed: 0,
    userCommands: commandsOf(position).slice(sceneStart),
  };
}

export function leaveFreePlay(position: LessonPosition): LessonPosition {
  return { ...position, userCommands: null, isAtQuestion: position.isAtQuestion && nextScene(position) !== undefined };
}

/** Returns the position with the lesson's line deleted, at the first question of its experiment. */
export function withLineDeleted(position: LessonPosition): LessonPosition {
  const changed = { ...lessonStart(position.lesson), deletedLesson: position.lesson };
  const lesson = lessonOf(changed);
  return lesson === undefined ? position : { ...changed, commandsPlayed: sceneStartIndex(lesson, lesson.range.start) };
}
