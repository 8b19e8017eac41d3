import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createContext, runInContext } from 'node:vm';
import { build, type Plugin } from 'esbuild';
import { playerOptions } from '../../../scripts/page.js';
import type { Lesson } from '../../../src/page/lesson/lessons.ts';
import type { Narration } from '../../../src/page/lesson/narration.ts';
import type { Run } from '../../../src/page/lesson/play.ts';
import type { Position } from '../../../src/page/lesson/position.ts';
import { changed, root } from '../../sim/mutants/patched.ts';

/** What the page of the lessons runs, but for what draws it. */
export interface Player {
  readonly lessons: readonly Lesson[];
  played(text: string): string;
  play(commands: readonly string[], deletedLesson: number): Run;
  describeCommand(command: string): string;
  fromUrlHash(hash: string): Position;
  toUrlHash(position: Position): string;
  stepForward(position: Position): Position;
  stepBack(position: Position): Position;
  enterFreePlay(position: Position): Position;
  withLineDeleted(position: Position): Position;
  replay(position: Position): Run;
  buildNarration(position: Position): Narration;
}

const MODULES = [
  'scenario/blocks',
  ...['lessons', 'play', 'position', 'narration', 'command-text'].map((name) => `page/lesson/${name}`),
];

/**
 * Builds it as for a browser, and loads it where there is nothing of Node.js.
 * @param deleted the line of this lesson is deleted from the source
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

function withoutLine({ file, within, line }: Lesson['delete']): Plugin {
  const files = changed(`the line ${line}`, [{ file: `raft/${file}`, within, find: line, replace: '' }]);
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
