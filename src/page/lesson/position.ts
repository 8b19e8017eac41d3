import { type Lesson, lessons, type Scene, sceneStartIndex } from './lessons.ts';
import { type CommandResult, hasDiff, hasViolation, play, type SimulationRun } from './play.ts';

/**
 * Navigation within the lessons: the reader's position, the moves between positions, and their encoding in the URL
 * hash.
 */

/** The reader's position in the lessons. Everything on the page is derived from it. */
export interface LessonPosition {
  /** The lesson number, from 1 to 10; 0 for free play on a new cluster. */
  readonly lesson: number;
  /** How many of the lesson's commands have been played. */
  readonly commandsPlayed: number;
  /** True while the question for the next scene is shown; false while the outcome of the last scene is shown. */
  readonly isAtQuestion: boolean;
  /** Commands entered in free play, which run after the lesson's commands; null while following the lesson. */
  readonly userCommands: readonly string[] | null;
  /** The lesson whose line is deleted; 0 for none. */
  readonly deletedLesson: number;
}

/** The commands that set up the cluster for free play without a lesson. */
const FREE_PLAY_SETUP = ['cluster 3'];

const lessonStart = (lesson: number): LessonPosition => ({
  lesson,
  commandsPlayed: lessons[lesson - 1]?.setup.length ?? FREE_PLAY_SETUP.length,
  isAtQuestion: true,
  userCommands: lesson === 0 ? [] : null,
  deletedLesson: 0,
});

export const lessonOf = ({ lesson }: LessonPosition): Lesson | undefined => lessons[lesson - 1];

export function completedSceneCount(position: LessonPosition): number {
  const lesson = lessonOf(position);
  if (lesson === undefined) return 0;
  return lesson.scenes.filter((_, i) => sceneStartIndex(lesson, i + 1) <= position.commandsPlayed).length;
}

export function nextScene(position: LessonPosition): Scene | undefined {
  const scenes = lessonOf(position)?.scenes;
  const scene = scenes?.[completedSceneCount(position)];
  // Skip the final scene when a line is deleted, because the lesson's question has already been answered.
  return position.deletedLesson > 0 && scene === scenes?.at(-1) ? undefined : scene;
}

function scriptedCommandsOf(position: LessonPosition): readonly string[] {
  const lesson = lessonOf(position);
  return lesson === undefined
    ? FREE_PLAY_SETUP
    : [lesson.setup, ...lesson.scenes.map(({ commands }) => commands)].flat();
}

export function replay(position: LessonPosition): SimulationRun {
  return play(
    [...scriptedCommandsOf(position).slice(0, position.commandsPlayed), ...(position.userCommands ?? [])],
    position.deletedLesson,
  );
}

/** Returns the steps to display: the last command in free play, otherwise those of the current or most recent scene. */
export function lastSteps(position: LessonPosition, { steps }: SimulationRun): readonly CommandResult[] {
  const lesson = lessonOf(position);
  if (position.userCommands !== null) return position.userCommands.length === 0 ? [] : steps.slice(-1);
  if (lesson === undefined) return [];
  const completed = completedSceneCount(position);
  return steps.slice(
    sceneStartIndex(lesson, position.isAtQuestion ? completed : completed - 1),
    position.commandsPlayed,
  );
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
  if (position.isAtQuestion) return { ...position, commandsPlayed: nextSceneEndIndex(position), isAtQuestion: false };
  if (nextScene(position) !== undefined) return { ...position, isAtQuestion: true };
  return lessonStart((position.lesson + 1) % (lessons.length + 1));
}

/**
 * Goes back one step in the lesson, or undoes the last command in free play. Returns the same position if there is
 * nothing to go back to.
 */
export function stepBack(position: LessonPosition): LessonPosition {
  const { userCommands, isAtQuestion } = position;
  const lesson = lessonOf(position);
  if (userCommands !== null && userCommands.length > 0) return { ...position, userCommands: userCommands.slice(0, -1) };
  if (lesson === undefined) return position;
  if (userCommands !== null) return { ...position, userCommands: null };
  const completed = completedSceneCount(position);
  if (isAtQuestion) return completed === 0 ? position : { ...position, isAtQuestion: false };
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
    userCommands: scriptedCommandsOf(position).slice(sceneStart, position.commandsPlayed),
  };
}

/** A named property, as in `!! leader completeness: …`, is real harm. Other violations may only lead to it. */
const violatesProperty: typeof hasViolation = ({ lines }) => lines.some(({ text }) => /^!! [a-z -]+:/.test(text));

/**
 * Returns the position with the lesson's line deleted, at the end of the scene that shows the consequence: the first
 * violated safety property, or else the first other violation, or else the first difference in the output.
 */
export function withLineDeleted(position: LessonPosition): LessonPosition {
  const lesson = lessonOf(position);
  if (lesson === undefined) return position;
  const changed = {
    ...position,
    userCommands: null,
    isAtQuestion: false,
    deletedLesson: position.lesson,
    commandsPlayed: sceneStartIndex(lesson, lesson.scenes.length),
  };
  const { steps } = replay(changed);
  const first = steps.findIndex([violatesProperty, hasViolation].find((has) => steps.some(has)) ?? hasDiff);
  const scene = lesson.scenes.findIndex((_, i) => sceneStartIndex(lesson, i + 1) > first);
  return { ...changed, commandsPlayed: sceneStartIndex(lesson, scene + 1) };
}

/**
 * Encodes a position as a URL hash: lesson, scene, deleted line and user commands, as in `#3.5` or
 * `#0.0.2;campaign%201`. A shared link reproduces the same question and cluster state.
 */
export function toUrlHash(position: LessonPosition): string {
  const where = [position.lesson, completedSceneCount(position), position.deletedLesson]
    .join('.')
    .replace(/(\.0)+$/, '');
  return `#${where}${(position.userCommands ?? []).map((command) => `;${encodeURIComponent(command)}`).join('')}`;
}

/** Parses a URL hash. Falls back to the first lesson if the hash does not name a valid one. */
export function fromUrlHash(hash: string): LessonPosition {
  const [where = '', ...userCommands] = hash.split(';');
  const [number = 1, scene = 0, deletedLesson = 0] = (where.match(/\d+/g) ?? []).map(Number);
  const start = lessonStart(number === 0 || lessons[number - 1] !== undefined ? number : 1);
  const lesson = lessonOf(start);
  return {
    ...start,
    ...(lesson?.scenes[scene] === undefined ? {} : { commandsPlayed: sceneStartIndex(lesson, scene) }),
    ...(userCommands.length === 0 ? {} : { userCommands: userCommands.map(decodeCommand) }),
    deletedLesson: lessons[deletedLesson - 1] === undefined ? 0 : deletedLesson,
  };
}

function decodeCommand(command: string): string {
  try {
    return decodeURIComponent(command);
  } catch {
    return command;
  }
}
