import { createHash } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { build } from 'esbuild';
import { bundledPackages } from './bundled-packages.js';
import { quoteFunctions } from './quoted-source.js';

/**
 * Bundles each page into one HTML file with its script, styles and font, and a content security policy that allows
 * nothing else. With one file, the policy can name the script and styles by hash, and no asset is missing if the node
 * stops.
 */
const SOURCE = 'src/page';
const FONT = '@fontsource-variable/atkinson-hyperlegible-next';

/**
 * Builds the live page.
 * @param {string} file where to write the page
 */
export const buildPage = (file) =>
  joinPage(file, {
    html: 'page.html',
    entryPoints: [`${SOURCE}/main.ts`, `${SOURCE}/page.css`],
    connect: "'self'",
  });

/**
 * Builds the data page, which the HTTP port serves.
 * @param {string} file where to write the page
 */
export const buildDataPage = (file) =>
  joinPage(file, {
    html: 'data.html',
    entryPoints: [`${SOURCE}/data.ts`, `${SOURCE}/data.css`],
    connect: "'self'",
  });

/**
 * Builds the Raft lessons, which need no server.
 * @param {string} file where to write the page
 */
export const buildLessons = (file) =>
  joinPage(file, {
    html: 'learn.html',
    entryPoints: [`${SOURCE}/learn.ts`, `${SOURCE}/learn.css`],
    connect: "'none'",
    ...playerOptions(),
  });

/**
 * The page ends with the license texts of the bundled packages.
 * @returns the files and packages that went into the page
 */
async function joinPage(file, { html, connect, ...options }) {
  const { outputFiles, metafile } = await build({
    outdir: '.',
    write: false,
    bundle: true,
    minify: true,
    format: 'iife',
    charset: 'utf8',
    // The oldest browsers that support every CSS feature in use.
    target: ['chrome111', 'firefox113', 'safari16.4'],
    loader: { '.woff2': 'dataurl' },
    legalComments: 'none',
    metafile: true,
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
  // Use replacer functions, because `$` is special in a replacement string.
  const page = readFileSync(`${SOURCE}/${html}`, 'utf8')
    .replace(
      '<meta charset="utf-8">',
      (first) => `${first}\n<meta http-equiv="content-security-policy" content="${policy}">`,
    )
    .replace('</head>', (end) => `<style>${style}</style>\n${end}`)
    .replace('</body>', (end) => `<script>${script}</script>\n${end}`);
  // esbuild does not see the font's package, because `src` has a subset of the font.
  const inputs = [...Object.keys(metafile.inputs), `node_modules/${FONT}`];
  writeFileSync(file, `${page}<!--\n${bundledPackages(inputs).map(licenseOf).join('\n\n')}\n-->\n`);
  return inputs;
}

const hashOf = (text) => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;

/** Returns a package's license without `--`, which would end the enclosing HTML comment. */
const licenseOf = ({ name, folder }) => {
  const text = readFileSync(`${folder}/LICENSE`, 'utf8').trim().replaceAll(/-{2,}/g, '');
  return `${name}\n\n${text}`;
};

/** The esbuild options that bundle the Raft core and the lessons' transcripts for a browser. */
export function playerOptions() {
  const lessons = JSON.parse(readFileSync(`${SOURCE}/lesson/lessons.json`, 'utf8'));
  const rules = JSON.parse(readFileSync(`${SOURCE}/lesson/rules.json`, 'utf8'));
  const transcripts = lessons.map(({ transcript }) => {
    const text = readFileSync(`test/raft/transcripts/${transcript}.txt`, 'utf8');
    // Strip the recorded output, because the page runs the commands itself.
    return text.replaceAll(/\n----\n[\s\S]*?(?=\n\n|$)/g, '').replaceAll(/(?<=^#.*)\n#/gm, '');
  });
  return {
    define: { TRANSCRIPTS: JSON.stringify(transcripts), FUNCTIONS: JSON.stringify(quoteFunctions(lessons, rules)) },
    alias: { 'node:zlib': resolve(`${SOURCE}/polyfills/zlib.ts`) },
    inject: [`${SOURCE}/polyfills/buffer.ts`],
    plugins: [linesToDelete(lessons)],
  };
}

/** Wraps each lesson's line in a condition, so that the reader can disable it (`lesson/deleted-line.ts`). */
function linesToDelete(lessons) {
  const core = resolve('src/raft');
  return {
    name: 'lines-to-delete',
    setup({ onLoad }) {
      onLoad({ filter: /[\\/]src[\\/](raft|kv)[\\/].+\.ts$/ }, ({ path }) => {
        let contents = readFileSync(path, 'utf8');
        lessons.forEach(({ delete: { file, within, line, replacement = '' } }, i) => {
          if (path !== resolve(core, file)) return;
          const from = contents.search(new RegExp(`function ${within}\\(|^  ${within}\\(.*{$`, 'm'));
          const at = contents.indexOf(line, from);
          if (from < 0 || at < 0) throw new Error(`lesson ${i + 1}: ${within} in src/raft/${file} has no line ${line}`);
          const isGone = `deletedLine.lesson === ${i + 1}`;
          contents = contents.slice(0, at) + makeOptional(line, replacement, isGone) + contents.slice(at + line.length);
        });
        const state = JSON.stringify(resolve(`${SOURCE}/lesson/deleted-line.ts`));
        return { contents: `import { deletedLine } from ${state};\n${contents}`, loader: 'ts' };
      });
    },
  };
}

/** `line` is an operand of `&&`, a property of an object literal, a declaration, or another statement. */
function makeOptional(line, replacement, isGone) {
  if (line.endsWith('&&')) return `(${isGone} || ${line.slice(0, -2)}) &&`;
  if (line.endsWith(',')) return `...(${isGone} ? { ${replacement} } : { ${line} }),`;
  if (line.startsWith('const '))
    return line.replace(' = ', ` = ${isGone} ? ${replacement.replace(/^.*? = |;$/g, '')} : `);
  return `if (${isGone}) { ${replacement} } else ${line}`;
}
