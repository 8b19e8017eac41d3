import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { build } from 'esbuild';

/**
 * Joins a page to one file: its HTML with its script, its styles and its font inside, and with a policy that lets the
 * browser run and load nothing else (docs/architecture.md, "The cluster as a whole").
 */
const SOURCE = 'src/page';
const FONT = '@fontsource-variable/atkinson-hyperlegible-next';
/**
 * Fields of the core that are named often. In the page of the lessons they are shorter, which saves 5 kB. Those of
 * configurations are not among them, because configurations are written as JSON.
 */
const LONG_NAMES =
  /^((applied|commit|last|match|next|persisted|snapshot)Index|(higher|last|older|snapshot)Term|cacheBytesMax|configurations?|electionTimeoutTicks|hardState|progress|quickCampaignsLeft|sendAfterPersist|timerStartedAt|unpersistedBytes|withoutRights)$/;

/**
 * The live page of a node.
 * @param {string} file where to write the page
 */
export const buildPage = (file) =>
  joinPage(file, {
    html: 'page.html',
    entryPoints: [`${SOURCE}/main.ts`, `${SOURCE}/page.css`],
    connect: "'self'",
    licenses: ['uplot', FONT],
  });

/**
 * Ten lessons about Raft, which need no server.
 * @param {string} file where to write the page
 */
export const buildLessons = (file) =>
  joinPage(file, {
    html: 'learn.html',
    entryPoints: [`${SOURCE}/learn.ts`, `${SOURCE}/learn.css`],
    connect: "'none'",
    licenses: [FONT],
    ...playerOptions(),
  });

/** Parts of the packages `licenses` are in the page, and their licenses ask for a copy of the text. */
async function joinPage(file, { html, connect, licenses, ...options }) {
  const { outputFiles } = await build({
    outdir: '.',
    write: false,
    bundle: true,
    minify: true,
    format: 'iife',
    charset: 'utf8',
    // The first that know all that the styles use.
    target: ['chrome111', 'firefox113', 'safari16.4'],
    loader: { '.woff2': 'dataurl' },
    legalComments: 'none',
    logLevel: 'warning',
    ...options,
  });
  const textOf = (ending) => outputFiles.find(({ path }) => path.endsWith(ending)).text.trim();
  const script = textOf('.js');
  const style = textOf('.css');
  const policy = [
    "default-src 'none'",
    `script-src ${hashOf(script)}`,
    `style-src ${hashOf(style)}`,
    'img-src data:',
    'font-src data:',
    `connect-src ${connect}`,
    "base-uri 'none'",
    "form-action 'none'",
  ].join('; ');
  // Functions, because `$` has a meaning in a text that replaces another.
  const page = readFileSync(`${SOURCE}/${html}`, 'utf8')
    .replace(
      '<meta charset="utf-8">',
      (first) => `${first}\n<meta http-equiv="content-security-policy" content="${policy}">`,
    )
    .replace('</head>', (end) => `<style>${style}</style>\n${end}`)
    .replace('</body>', (end) => `<script>${script}</script>\n${end}`);
  writeFileSync(file, `${page}<!--\n${licenses.map(licenseOf).join('\n\n')}\n-->\n`);
}

const hashOf = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

/** `--` would end the comment in which it stands. */
const licenseOf = (name) => {
  const text = readFileSync(`node_modules/${name}/LICENSE`, 'utf8').trim().replaceAll(/-{2,}/g, '');
  return `${name}\n\n${text}`;
};

/** What lets esbuild put the Raft core into a browser, with the transcripts of the lessons. */
export function playerOptions() {
  const lessons = JSON.parse(readFileSync(`${SOURCE}/lesson/lessons.json`, 'utf8'));
  const transcripts = lessons.map(({ transcript }) => {
    const text = readFileSync(`test/raft/transcripts/${transcript}.txt`, 'utf8');
    // The page finds out by itself what comes of the commands.
    return text.replaceAll(/\n----\n[\s\S]*?(?=\n\n|$)/g, '').replaceAll(/(?<=^#.*)\n#/gm, '');
  });
  return {
    define: { TRANSCRIPTS: JSON.stringify(transcripts) },
    mangleProps: LONG_NAMES,
    alias: { 'node:zlib': resolve(`${SOURCE}/polyfills/zlib.ts`) },
    inject: [`${SOURCE}/polyfills/buffer.ts`],
    plugins: [linesToDelete(lessons)],
  };
}

/** Puts a condition before the line of each lesson, so that a reader can play without it (`lesson/deleted-line.ts`). */
function linesToDelete(lessons) {
  const core = resolve('src/raft');
  return {
    name: 'lines-to-delete',
    setup({ onLoad }) {
      onLoad({ filter: /[\\/]src[\\/]raft[\\/][\w-]+\.ts$/ }, ({ path }) => {
        let contents = readFileSync(path, 'utf8');
        lessons.forEach(({ delete: { file, within, line } }, i) => {
          if (path !== resolve(core, file)) return;
          const from = contents.indexOf(`function ${within}(`);
          const at = contents.indexOf(line, from);
          if (from < 0 || at < 0) throw new Error(`lesson ${i + 1}: ${within} in src/raft/${file} has no line ${line}`);
          const isGone = `deletedLine.lesson === ${i + 1}`;
          const optional = line.endsWith('&&') ? `(${isGone} || ${line.slice(0, -2)}) &&` : `if (!(${isGone})) ${line}`;
          contents = contents.slice(0, at) + optional + contents.slice(at + line.length);
        });
        const state = JSON.stringify(resolve(`${SOURCE}/lesson/deleted-line.ts`));
        return { contents: `import { deletedLine } from ${state};\n${contents}`, loader: 'ts' };
      });
    },
  };
}
