import { deletableLines, type Lesson, lessons, sceneStartIndex } from './lessons.ts';
import { completedSceneCount, type LessonPosition, lessonStart, nextScene } from './position.ts';
import retired from './retired.json' with { type: 'json' };

/**
 * Encodes a position as a URL hash, so that a link reproduces the same question and cluster: the lesson, the scene, the
 * lesson whose line is deleted, and the user's commands, as in `#reads.5` or `#live.0.reads;run%20150;crash%203`.
 *
 * Released versions numbered the lessons instead, as in `#3.5`, and their free play, `#0`, had three nodes. Such links
 * keep their meaning.
 *
 * A released lesson whose clusters change gets a new id, and its commands move to retired.json. An old link to a step
 * opens that step if the lesson still has it. Any other, such as a saved run, replays the old commands in free play.
 */

const LIVE_ID = 'live';
const NUMBERED_FREE_PLAY_SETUP = 'cluster 3';
const RETIRED_NOTICE = 'This link replays an earlier version of the lesson. Press Lesson for the current one.';

interface RetiredScript extends Pick<Lesson, 'id' | 'numberedLink'> {
  /** The id of the current lesson. */
  readonly successor: string;
  /** Whether the steps of the two correspond one to one. */
  readonly hasSameSteps: boolean;
  /** The commands of the setup and of each scene, separated by semicolons. */
  readonly blocks: readonly string[];
}

export interface ParsedLink {
  readonly position: LessonPosition;
  /** What was wrong with the link, and what is shown instead; null if nothing was. */
  readonly problem: string | null;
}

export function toUrlHash(position: LessonPosition): string {
  const idOf = (number: number): string | undefined => deletableLines[number - 1]?.id;
  // A link counts the scenes of the unmodified lesson, several of which may form one step of its experiment.
  const scene = completedSceneCount({ ...position, deletedLesson: 0 });
  const where = [idOf(position.lesson) ?? LIVE_ID, scene, idOf(position.deletedLesson) ?? 0]
    .join('.')
    .replace(/(\.0)+$/, '');
  return `#${where}${(position.userCommands ?? []).map((command) => `;${encodeURIComponent(command)}`).join('')}`;
}

export function parseUrlHash(hash: string): ParsedLink {
  const [where = '', ...encoded] = hash.replace(/^#/, '').split(';');
  const [name = '', scene = '0', deleted = '0'] = where.split('.');
  const isLive = name === '' || name === LIVE_ID || name === '0';
  const number = isLive ? 0 : numberOf(name);
  if (!isLive && number === 0)
    return { position: lessonStart(0), problem: `There is no lesson "${name}", so this is the live cluster.` };
  const lesson = lessons[number - 1];
  const script = findRetiredScript(name);
  const named = script ?? lesson;
  const sceneIndex = Number(scene) + (named?.id === name ? 0 : (named?.numberedLink?.firstScene ?? 0));
  const sceneCount = script?.blocks.length ?? lesson?.scenes.length ?? 0;
  if (!Number.isInteger(sceneIndex) || sceneIndex < 0 || sceneIndex > sceneCount)
    return { position: lessonStart(number), problem: `There is no step "${scene}" here, so this is the start.` };
  const commands = [...(name === '0' ? [NUMBERED_FREE_PLAY_SETUP] : []), ...encoded.map(decodeCommand)];
  const line = lineNumberOf(deleted);
  const problem = deleted !== '0' && line === 0 ? `There is no lesson "${deleted}", so no line is deleted.` : null;
  if (script === undefined) return { position: positionAt(number, sceneIndex, line, commands), problem };
  if (commands.length === 0 && (script.hasSameSteps || sceneIndex === 0))
    return { position: positionAt(number, sceneIndex, numberOf(deleted), []), problem };
  const played = script.blocks.slice(0, sceneIndex + 1).flatMap((block) => block.split(';'));
  return { position: positionAt(number, 0, line, [...played, ...commands]), problem: problem ?? RETIRED_NOTICE };
}

function positionAt(number: number, scene: number, deletedLesson: number, commands: readonly string[]): LessonPosition {
  const lesson = lessons[number - 1];
  const position = {
    ...lessonStart(number),
    ...(lesson === undefined ? {} : { commandsPlayed: sceneStartIndex(lesson, scene) }),
    ...(commands.length === 0 ? {} : { userCommands: commands }),
    deletedLesson,
  };
  return { ...position, isAtQuestion: position.userCommands !== null || nextScene(position) !== undefined };
}

const hasName = ({ id, numberedLink }: Pick<Lesson, 'id' | 'numberedLink'>, name: string): boolean =>
  id === name || numberedLink?.lesson === Number(name);

const findRetiredScript = (name: string): RetiredScript | undefined =>
  retired.scripts.find((script) => hasName(script, name));

/** Returns the current number of the lesson that a link names; 0 if there is none. */
function numberOf(name: string): number {
  const current = findRetiredScript(name)?.successor ?? name;
  return lessons.findIndex((lesson) => hasName(lesson, current)) + 1;
}

/** Returns the number, in `deletableLines`, of the line that a link deletes; 0 if there is none. */
function lineNumberOf(name: string): number {
  const id = findRetiredScript(name)?.id;
  return deletableLines.findIndex((line) => line.id === id) + 1 || numberOf(name);
}

/** A malformed escape stays as it is, and the command is then rejected with its text. */
function decodeCommand(command: string): string {
  try {
    return decodeURIComponent(command);
  } catch {
    return command;
  }
}
