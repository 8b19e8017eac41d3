import { type Lesson, lessons, type Scene, sceneStartIndex } from './lessons.ts';
import { hasDiff, play, type Run, type Step } from './play.ts';

/** Where the reader is. Everything on the page follows from it. */
export interface Position {
  /** 1 to 10; 0 for a cluster without a lesson. */
  readonly lesson: number;
  /** How many commands of the lesson were played. */
  readonly commandsPlayed: number;
  /** The reader is asked what comes next. Otherwise it is shown what came of the last scene. */
  readonly isAtQuestion: boolean;
  /** Commands of the reader's own, after those of the lesson; null while the lesson goes on. */
  readonly userCommands: readonly string[] | null;
  /** The lesson whose line is deleted; 0 for none. */
  readonly deletedLesson: number;
}

/** What a cluster without a lesson begins with. */
const FREE_PLAY_SETUP = ['cluster 3'];

const lessonStart = (lesson: number): Position => ({
  lesson,
  commandsPlayed: lessons[lesson - 1]?.setup.length ?? FREE_PLAY_SETUP.length,
  isAtQuestion: true,
  userCommands: lesson === 0 ? [] : null,
  deletedLesson: 0,
});

export const lessonOf = ({ lesson }: Position): Lesson | undefined => lessons[lesson - 1];

/** How many scenes are over. */
export function completedSceneCount(position: Position): number {
  const lesson = lessonOf(position);
  if (lesson === undefined) return 0;
  return lesson.scenes.filter((_, i) => sceneStartIndex(lesson, i + 1) <= position.commandsPlayed).length;
}

export function nextScene(position: Position): Scene | undefined {
  const scenes = lessonOf(position)?.scenes;
  const scene = scenes?.[completedSceneCount(position)];
  // The question of the lesson has been answered when its line is deleted.
  return position.deletedLesson > 0 && scene === scenes?.at(-1) ? undefined : scene;
}

function scriptOf(position: Position): readonly string[] {
  const lesson = lessonOf(position);
  return lesson === undefined
    ? FREE_PLAY_SETUP
    : [lesson.setup, ...lesson.scenes.map(({ commands }) => commands)].flat();
}

export function replay(position: Position): Run {
  return play(
    [...scriptOf(position).slice(0, position.commandsPlayed), ...(position.userCommands ?? [])],
    position.deletedLesson,
  );
}

/** The steps that the page tells: the reader's last one, or those of the scene that goes on or was the last. */
export function lastSteps(position: Position, { steps }: Run): readonly Step[] {
  const lesson = lessonOf(position);
  if (position.userCommands !== null) return position.userCommands.length === 0 ? [] : steps.slice(-1);
  if (lesson === undefined) return [];
  const completed = completedSceneCount(position);
  return steps.slice(
    sceneStartIndex(lesson, position.isAtQuestion ? completed : completed - 1),
    position.commandsPlayed,
  );
}

/** To the end of the scene that comes next. */
export function nextSceneEndIndex(position: Position): number {
  const lesson = lessonOf(position);
  return lesson === undefined ? 0 : sceneStartIndex(lesson, completedSceneCount(position) + 1);
}

/** First what happens, then the next question, and at the end the next lesson. */
export function stepForward(position: Position): Position {
  if (position.isAtQuestion) return { ...position, commandsPlayed: nextSceneEndIndex(position), isAtQuestion: false };
  if (nextScene(position) !== undefined) return { ...position, isAtQuestion: true };
  return lessonStart((position.lesson + 1) % (lessons.length + 1));
}

/** Back to the question before, or without the reader's last command; the same place if nothing is before it. */
export function stepBack(position: Position): Position {
  const { userCommands, isAtQuestion } = position;
  const lesson = lessonOf(position);
  if (userCommands !== null && userCommands.length > 0) return { ...position, userCommands: userCommands.slice(0, -1) };
  if (lesson === undefined) return position;
  if (userCommands !== null) return { ...position, userCommands: null };
  const completed = completedSceneCount(position);
  if (isAtQuestion) return completed === 0 ? position : { ...position, isAtQuestion: false };
  return { ...position, commandsPlayed: sceneStartIndex(lesson, completed - 1), isAtQuestion: true };
}

/** The reader goes on alone. What was played of a scene that is not over counts as the reader's own. */
export function enterFreePlay(position: Position): Position {
  const lesson = lessonOf(position);
  if (lesson === undefined) return position;
  const sceneStart = sceneStartIndex(lesson, completedSceneCount(position));
  return {
    ...position,
    commandsPlayed: sceneStart,
    userCommands: scriptOf(position).slice(sceneStart, position.commandsPlayed),
  };
}

/** The lesson again without its line, at the first scene that differs. */
export function withLineDeleted(position: Position): Position {
  const lesson = lessonOf(position);
  if (lesson === undefined) return position;
  const changed = {
    ...position,
    userCommands: null,
    isAtQuestion: false,
    deletedLesson: position.lesson,
    commandsPlayed: sceneStartIndex(lesson, lesson.scenes.length),
  };
  const first = replay(changed).steps.findIndex(hasDiff);
  const scene = lesson.scenes.findIndex((_, i) => sceneStartIndex(lesson, i + 1) > first);
  return { ...changed, commandsPlayed: sceneStartIndex(lesson, scene + 1) };
}

/**
 * For the address of the page: lesson, scene, the line that is deleted, and the reader's own commands, as in `#3.5` and
 * `#0.0.2;campaign%201`. A link leads to the same question, and to the same cluster.
 */
export function toUrlHash(position: Position): string {
  const where = [position.lesson, completedSceneCount(position), position.deletedLesson]
    .join('.')
    .replace(/(\.0)+$/, '');
  return `#${where}${(position.userCommands ?? []).map((command) => `;${encodeURIComponent(command)}`).join('')}`;
}

/** Without a lesson in the address, the page begins with the first one. */
export function fromUrlHash(hash: string): Position {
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
