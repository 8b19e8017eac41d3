import { type LessonPosition, nextCommandOf, nextSceneEndIndex, stepForward } from '../lesson/position.ts';
import { durationMsOf, withTimePassed } from '../lesson/timeline.ts';

/** Advances the reader's position as real time passes: through a lesson's scene, or along the clock of free play. */

/** At normal speed, a message is in flight for about half a second. */
const REAL_MS_PER_SIMULATED_MS = 70;
/** Delay between the commands of a scene. Shortened for long scenes, so that none takes longer than `SCENE_MS_MAX`. */
const COMMAND_DELAY_MS = 700;
const SCENE_MS_MAX = 6_000;

export interface Playback {
  /** The position after `realMs` more of real time, and how far past it the clock is, in simulated milliseconds. */
  advance(position: LessonPosition, realMs: number): { readonly position: LessonPosition; readonly fractionMs: number };
}

/** @param speed returns the multiple of the normal speed */
export function playFreely(speed: () => number): Playback {
  let fractionMs = 0;
  return {
    advance(position, realMs) {
      const dueMs = fractionMs + (realMs * speed()) / REAL_MS_PER_SIMULATED_MS;
      fractionMs = dueMs % 1;
      if (dueMs < 1) return { position, fractionMs };
      const userCommands = withTimePassed(position.userCommands ?? [], Math.floor(dueMs));
      return { position: { ...position, userCommands }, fractionMs };
    },
  };
}

/** Plays the scene whose question `start` shows. It has ended when the position is no longer at the question. */
export function playScene(start: LessonPosition): Playback {
  const end = nextSceneEndIndex(start);
  const delayMs = Math.min(COMMAND_DELAY_MS, SCENE_MS_MAX / (end - start.commandsPlayed));
  // The first command needs no delay.
  let commandRealMs = durationMsOf(nextCommandOf(start)) > 0 ? 0 : delayMs;
  return {
    advance(position, realMs) {
      commandRealMs += realMs;
      const durationMs = durationMsOf(nextCommandOf(position));
      const neededRealMs = durationMs > 0 ? Math.min(durationMs * REAL_MS_PER_SIMULATED_MS, SCENE_MS_MAX) : delayMs;
      if (commandRealMs < neededRealMs) {
        const exactMs = (durationMs * commandRealMs) / neededRealMs;
        const msPlayed = Math.floor(exactMs);
        return {
          position: msPlayed === position.msPlayed ? position : { ...position, msPlayed },
          fractionMs: exactMs % 1,
        };
      }
      commandRealMs = 0;
      const commandsPlayed = position.commandsPlayed + 1;
      const next = commandsPlayed < end ? { ...position, commandsPlayed, msPlayed: 0 } : stepForward(position);
      return { position: next, fractionMs: 0 };
    },
  };
}
