import { spawnSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import fs from 'node:fs';
import { dirname, join, sep } from 'node:path';
import nodeVersion from '../bin/node-version.js';

// On an old Node.js, importing a name that it lacks would fail before the version is checked.
const { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } = fs;

/**
 * Builds `dist/` unless it is up to date. Running nodes may load files from it lazily during the build, so each file is
 * replaced atomically, entry points last, and the files of the previous build are kept.
 *
 *   node scripts/build.js [--clean]     builds in any case, and leaves nothing of earlier builds, as in a package
 *
 * `npm ci` and an installation from a Git URL run this file as `postprepare`. As `prepare`, it would make npm warn
 * everyone who installs the tarball, although npm never runs it there.
 */
const OUT = 'dist';
const NEW = 'build/dist';
/** Records which source `dist/` was built from, and which files belong to that build. */
const RECORD = `${OUT}/build.json`;
const STEPS = [
  ['node_modules/typescript/bin/tsc', '-p', 'tsconfig.build.json'],
  ['scripts/bundle.js', NEW],
  ['node_modules/typescript/bin/tsc', '-p', 'tsconfig.types.json', '--outDir', `${NEW}/types`],
  ['scripts/prune-types.js', `${NEW}/types`],
];
const SOURCES = [
  'bin',
  'src',
  'scripts',
  // The lessons replay these files.
  'test/raft/transcripts',
  'package.json',
  'package-lock.json',
  'tsconfig.json',
  'tsconfig.build.json',
  'tsconfig.types.json',
];
/** The entry points. Other files are loaded only by these and by those in `adapters/`. */
const ENTRIES = [
  'main.js',
  'cli-main.cjs',
  'node-main.cjs',
  'child-main.cjs',
  'watchdog-main.cjs',
  'library.js',
  'library.cjs',
];

// Old versions must get this far, so this file avoids newer syntax, such as `??`.
if (!nodeVersion.isSupported) nodeVersion.exitAsUnsupported();

const isClean = process.argv.includes('--clean');
const commit = readCommit();
const source = `${commit} ${hashOf(SOURCES)}`;
const last = readRecord();
// Tests start programs that use the modules in `build/`, too.
if (last.source !== source || isClean || !existsSync('build/cli')) buildAll();

function buildAll() {
  rmSync(NEW, { recursive: true, force: true });
  for (const step of STEPS) {
    const { status } = spawnSync(process.execPath, step, {
      stdio: 'inherit',
      env: { ...process.env, RAFTKV_COMMIT: commit },
    });
    if (status !== 0) process.exit(status || 1);
  }
  const isEntry = (file) => ENTRIES.includes(file) || file.startsWith('adapters/');
  const files = filesIn(NEW).sort((one, other) => Number(isEntry(one)) - Number(isEntry(other)));
  if (isClean) rmSync(OUT, { recursive: true, force: true });
  for (const file of files) {
    mkdirSync(dirname(join(OUT, file)), { recursive: true });
    if (file.endsWith('.map')) moveUp(join(NEW, file));
    renameSync(join(NEW, file), join(OUT, file));
  }
  const needed = new Set([...files, ...last.files, 'build.json']);
  for (const file of filesIn(OUT)) if (!needed.has(file)) rmSync(join(OUT, file));
  writeFileSync(RECORD, JSON.stringify({ source, files }));
}

/** Adjusts the paths in a source map for `dist`, which is one level above the directory it was generated in. */
function moveUp(path) {
  const map = JSON.parse(readFileSync(path, 'utf8'));
  map.sources = map.sources.map((source) => source.replace('../', ''));
  writeFileSync(path, JSON.stringify(map));
}

/** @returns {{ source: string, files: string[] }} */
function readRecord() {
  try {
    return JSON.parse(readFileSync(RECORD, 'utf8'));
  } catch {
    return { source: '', files: [] };
  }
}

/** The current commit, marked if the working tree is dirty. Empty without git or outside a clone. */
function readCommit() {
  // A package that is built inside another project must not take the commit of that project.
  const env = { ...process.env, GIT_CEILING_DIRECTORIES: dirname(process.cwd()) };
  const argv = ['describe', '--always', '--dirty', '--exclude=*', '--abbrev=12'];
  const { status, stdout } = spawnSync('git', argv, { env, encoding: 'utf8' });
  return status === 0 ? stdout.trim() : '';
}

/** Returns relative paths, with slashes on every platform. */
function filesIn(folder) {
  return readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name).slice(folder.length + 1))
    .map((file) => file.replaceAll(sep, '/'));
}

function hashOf(sources) {
  const hash = createHash('sha256');
  const files = sources.flatMap((path) =>
    path.includes('.') ? [path] : filesIn(path).map((file) => join(path, file)),
  );
  for (const file of files.sort()) hash.update(`${file}\n`).update(readFileSync(file));
  return hash.digest('hex');
}
