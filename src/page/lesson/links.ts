import { type Lesson, lessons, sceneStartIndex } from './lessons.ts';
import { completedSceneCount, type LessonPosition, lessonStart, nextScene } from './position.ts';

/**
 * Encodes a position as a URL hash, so that a link reproduces the same question and cluster: the lesson, the scene, the
 * lesson whose line is deleted, and the user's commands, as in `#figure-8.5` or `#live.0.commit;run%20150;crash%203`.
 *
 * Released versions numbered the lessons instead, as in `#3.5`, and their free play, `#0`, had three nodes. Such links
 * keep their meaning.
 */

const LIVE_ID = 'live';
const NUMBERED_FREE_PLAY_SETUP = 'cluster 3';

export interface ParsedLink {
  readonly position: LessonPosition;
  /** What was wrong with the link, and what is shown instead; null if nothing was. */
  readonly problem: string | null;
}

export function toUrlHash(position: LessonPosition): string {
  const idOf = (number: number): string | undefined => lessons[number - 1]?.id;
  // A link counts the scenes of the unmodified lesson, several of which may form one step of its experiment.
  const scene = completedSceneCount({ ...position, deletedLesson: 0 });
  const where = [idOf(position.lesson) ?? LIVE_ID, scene, idOf(position.deletedLesson) ?? 0]
    .join('.')
    .replace(/(\.0)+$/, '');
  return `#${where}${(position.userCommands ?? []).map((command) => `;${encodeURIComponent(command)}`).join('')}`;
}

export function parseUrlHash(hash: string): ParsedLink {
  const [where = '', ...commands] = hash.replace(/^#/, '').split(';');
  const [name = '', scene = '0', deleted = '0'] = where.split('.');
  const isLive = name === '' || name === LIVE_ID || name === '0';
  const number = isLive ? 0 : numberOf(name);
  if (!isLive && number === 0)
    return { position: lessonStart(0), problem: `There is no lesson "${name}", so this is the live cluster.` };
  const start = lessonStart(number);
  const lesson = lessons[number - 1];
  const sceneIndex = Number(scene) + (lesson?.id === name ? 0 : (lesson?.numberedLink?.firstScene ?? 0));
  if (lesson === undefined ? sceneIndex !== 0 : !isSceneBoundary(lesson, sceneIndex))
    return { position: start, problem: `There is no step "${scene}" here, so this is the start.` };
  const deletedLesson = numberOf(deleted);
  const userCommands = [...(name === '0' ? [NUMBERED_FREE_PLAY_SETUP] : []), ...commands.map(decodeCommand)];
  const position = {
    ...start,
    ...(lesson === undefined ? {} : { commandsPlayed: sceneStartIndex(lesson, sceneIndex) }),
    ...(userCommands.length === 0 ? {} : { userCommands }),
    deletedLesson,
  };
  const isAtEnd = position.userCommands === null && nextScene(position) === undefined;
  return {
    position: { ...position, isAtQuestion: !isAtEnd },
    problem: deleted !== '0' && deletedLesson === 0 ? `There is no lesson "${deleted}", so no line is deleted.` : null,
  };
}

/** Returns the current number of the lesson that a link names; 0 if there is none. */
function numberOf(name: string): number {
  return lessons.findIndex(({ id, numberedLink }) => id === name || numberedLink?.lesson === Number(name)) + 1;
}

const isSceneBoundary = ({ scenes }: Lesson, index: number): boolean =>
  Number.isInteger(index) && index >= 0 && index <= scenes.length;

/** A malformed escape stays as it is, and the command is then rejected with its text. */
function decodeCommand(command: string): string {
  try {
    return decodeURIComponent(command);
  } catch {
    return command;
  }
}
