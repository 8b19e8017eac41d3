import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createContext, runInContext } from 'node:vm';
import { build, type Plugin } from 'esbuild';
import { playerOptions } from '../../../scripts/page.js';
import type { BoardState } from '../../../src/page/lesson/board-state.ts';
import type { Lesson } from '../../../src/page/lesson/lessons.ts';
import type { Narration } from '../../../src/page/lesson/narration.ts';
import type { SimulationRun } from '../../../src/page/lesson/play.ts';
import type { LessonPosition } from '../../../src/page/lesson/position.ts';
import { changed, root } from '../../sim/mutants/patched.ts';

/** The logic of the lessons page, without the rendering. */
export interface Player {
  readonly lessons: readonly Lesson[];
  replayTranscript(text: string): string;
  play(commands: readonly string[], deletedLesson: number): SimulationRun;
  describeCommand(command: string): string;
  fromUrlHash(hash: string): LessonPosition;
  toUrlHash(position: LessonPosition): string;
  stepForward(position: LessonPosition): LessonPosition;
  stepBack(position: LessonPosition): LessonPosition;
  enterFreePlay(position: LessonPosition): LessonPosition;
  withLineDeleted(position: LessonPosition): LessonPosition;
  replay(position: LessonPosition): SimulationRun;
  buildBoardState(transcript: SimulationRun['transcript']): BoardState;
  buildNarration(position: LessonPosition): Narration;
}

const MODULES = [
  'scenario/blocks',
  ...['lessons', 'play', 'position', 'narration', 'command-text', 'board-state'].map((name) => `page/lesson/${name}`),
];

/**
 * Bundles the lesson logic for the browser and loads it in a context without Node.js globals.
 * @param deleted a line to delete from the Raft source before bundling
 */
export async function loadPlayer(deleted?: Lesson['delete']): Promise<Player> {
  const { plugins = [], ...options } = playerOptions();
  const { outputFiles } = await build({
    stdin: { contents: MODULES.map((name) => `export * from './src/${name}.ts';`).join('\n'), resolveDir: root },
    bundle: true,
    write: false,
    format: 'iife',
    globalName: 'player',
    ...options,
    plugins: deleted === undefined ? plugins : [withoutLine(deleted)],
  });
  const context = createContext({ TextEncoder, TextDecoder });
  return runInContext(`${outputFiles?.[0]?.text}; player`, context) as Player;
}

function withoutLine({ file, within, line, replacement = '' }: Lesson['delete']): Plugin {
  const files = changed(`the line ${line}`, [{ file: `raft/${file}`, within, find: line, replace: replacement }]);
  return {
    name: 'without-line',
    setup({ onLoad }) {
      onLoad({ filter: /\.ts$/ }, ({ path }) => {
        const contents = [...files].find(([name]) => path === join(root, 'src', name))?.[1];
        return contents === undefined ? null : { contents, loader: 'ts' };
      });
    },
  };
}

export const transcriptText = (name: string): string =>
  readFileSync(join(root, 'test/raft/transcripts', `${name}.txt`), 'utf8');
