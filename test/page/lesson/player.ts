import { readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { createContext, runInContext } from 'node:vm';
import { build, type Plugin } from 'esbuild';
import { playerOptions } from '../../../scripts/page.js';
import type * as actions from '../../../src/page/lesson/actions.ts';
import type * as boardState from '../../../src/page/lesson/board-state.ts';
import type * as commandText from '../../../src/page/lesson/command-text.ts';
import type * as feed from '../../../src/page/lesson/feed.ts';
import type * as lessons from '../../../src/page/lesson/lessons.ts';
import type * as links from '../../../src/page/lesson/links.ts';
import type * as majorities from '../../../src/page/lesson/majorities.ts';
import type * as narration from '../../../src/page/lesson/narration.ts';
import type * as networkState from '../../../src/page/lesson/network-state.ts';
import type * as play from '../../../src/page/lesson/play.ts';
import type * as position from '../../../src/page/lesson/position.ts';
import type * as rules from '../../../src/page/lesson/rules.ts';
import type * as simulation from '../../../src/page/lesson/simulation.ts';
import type * as status from '../../../src/page/lesson/status.ts';
import type * as timeline from '../../../src/page/lesson/timeline.ts';
import type * as blocks from '../../../src/scenario/blocks.ts';
import { changed, root } from '../../sim/mutants/patched.ts';

/** The logic of the lessons page, without the rendering. */
export type Player = typeof actions &
  typeof blocks &
  typeof boardState &
  typeof commandText &
  typeof feed &
  typeof lessons &
  typeof links &
  typeof majorities &
  typeof narration &
  typeof networkState &
  typeof play &
  typeof position &
  typeof rules &
  typeof simulation &
  typeof status &
  typeof timeline;

type Deletion = lessons.Lesson['delete'];

const MODULES = [
  'scenario/blocks.ts',
  ...readdirSync(join(root, 'src/page/lesson')).flatMap((name) =>
    name.endsWith('.ts') ? [`page/lesson/${name}`] : [],
  ),
];

/**
 * Bundles the lesson logic for the browser and loads it in a context without Node.js globals.
 * @param deleted a line to delete from the Raft source before bundling
 */
export async function loadPlayer(deleted?: Deletion): Promise<Player> {
  const { plugins = [], ...options } = playerOptions();
  const { outputFiles } = await build({
    stdin: { contents: MODULES.map((name) => `export * from './src/${name}';`).join('\n'), resolveDir: root },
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

function withoutLine({ file, within, line, replacement = '' }: Deletion): Plugin {
  const files = changed(`the line ${line}`, [
    { file: posix.join('raft', file), within, find: line, replace: replacement },
  ]);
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

/** Steps through a lesson's experiment. Returns every position, and the last one, which shows the result. */
export function experimentOf(
  player: Player,
  id: string,
): { trail: position.LessonPosition[]; result: position.LessonPosition } {
  let result = player.withLineDeleted(player.parseUrlHash(`#${id}`).position);
  const trail = [result];
  while (!player.isLessonEnd(result)) {
    result = player.stepForward(result);
    trail.push(result);
  }
  return { trail, result };
}
