import { lessons, sceneStartIndex } from './lessons.ts';
import { completedSceneCount, enterFreePlay, type LessonPosition, lessonStart, nextScene } from './position.ts';

/**
 * Encodes a position as a URL hash, so that a link reproduces the same question and cluster: the lesson, the scene, the
 * lesson whose line is deleted, and the user's commands, as in `#reads.5` or `#live.0.reads;run%20150;crash%203`.
 * `#reads.5-answer` shows the outcome of the fifth scene instead of the next question. A semicolon starts free play.
 */

const LIVE_ID = 'live';
const ANSWER_SUFFIX = '-answer';

export interface ParsedLink {
  readonly position: LessonPosition;
  /** What was wrong with the link, and what is shown instead; null if nothing was. */
  readonly problem: string | null;
}

export function toUrlHash(position: LessonPosition): string {
  const idOf = (number: number): string | undefined => lessons[number - 1]?.id;
  // A link counts the scenes of the unmodified lesson, several of which may form one step of its experiment.
  const unmodified = { ...position, deletedLesson: 0 };
  const scene = `${completedSceneCount(unmodified)}${position.isAtQuestion ? '' : ANSWER_SUFFIX}`;
  const where = [idOf(position.lesson) ?? LIVE_ID, scene, idOf(position.deletedLesson) ?? 0]
    .join('.')
    .replace(/(\.0)+$/, '');
  // Only free play can start in the middle of a scene, with the part that has been played as its commands.
  const { userCommands: sinceSceneStart } = enterFreePlay(unmodified);
  const commands = (sinceSceneStart?.length ? sinceSceneStart : position.userCommands)
    ?.map(encodeURIComponent)
    .join(';');
  // The live cluster is always in free play.
  return commands === undefined || (commands === '' && position.lesson === 0) ? `#${where}` : `#${where};${commands}`;
}

export function parseUrlHash(hash: string): ParsedLink {
  const [where = '', ...encoded] = hash.replace(/^#/, '').split(';');
  const [name = '', scene = '0', deleted = '0'] = where.split('.');
  const isLive = name === '' || name === LIVE_ID;
  const number = isLive ? 0 : numberOf(name);
  if (!isLive && number === 0)
    return { position: lessonStart(0), problem: `There is no lesson "${name}", so this is the live cluster.` };
  const showsAnswer = scene.endsWith(ANSWER_SUFFIX);
  const sceneIndex = Number(showsAnswer ? scene.slice(0, -ANSWER_SUFFIX.length) : scene);
  const sceneCount = lessons[number - 1]?.scenes.length ?? 0;
  if (!Number.isInteger(sceneIndex) || sceneIndex < (showsAnswer ? 1 : 0) || sceneIndex > sceneCount)
    return { position: lessonStart(number), problem: `There is no step "${scene}" here, so this is the start.` };
  const line = numberOf(deleted);
  const problem = deleted !== '0' && line === 0 ? `There is no lesson "${deleted}", so no line is deleted.` : null;
  const position = positionAt(number, sceneIndex, line, encoded.map(decodeCommand));
  return { position: showsAnswer ? { ...position, isAtQuestion: false } : position, problem };
}

function positionAt(number: number, scene: number, deletedLesson: number, commands: readonly string[]): LessonPosition {
  const lesson = lessons[number - 1];
  const position = {
    ...lessonStart(number),
    ...(lesson === undefined ? {} : { commandsPlayed: sceneStartIndex(lesson, scene) }),
    ...(commands.length === 0 ? {} : { userCommands: commands.filter((command) => command !== '') }),
    deletedLesson,
  };
  return { ...position, isAtQuestion: position.userCommands !== null || nextScene(position) !== undefined };
}

/** Returns the number of the lesson that a link names; 0 if there is none. */
function numberOf(name: string): number {
  return lessons.findIndex(({ id }) => id === name) + 1;
}

/** A malformed escape stays as it is, and the command is then rejected with its text. */
function decodeCommand(command: string): string {
  try {
    return decodeURIComponent(command);
  } catch {
    return command;
  }
}
