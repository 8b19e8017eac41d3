import { execFileSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { buildCommit } from '../support/build-commit.ts';
import { FOLDER_VARIABLE } from './releases.ts';

/**
 * Records the names that applications can rely on as of a released commit, in a directory named after the commit:
 *
 *   npx tsx test/released/freeze.ts COMMIT
 *
 * It runs the tests in this directory against that commit's source, and saves the names they find. `program.ts` is
 * written by hand: copy the previous release's file, and add the names that this script reports as missing.
 */
const [commit] = process.argv.slice(2);
if (commit === undefined) throw new Error('name the released commit');
const target = join(import.meta.dirname, commit);
const project = mkdtempSync(join(tmpdir(), 'raftkv-release-'));
try {
  await buildCommit(commit, project);
  mkdirSync(target, { recursive: true });
  const copy = join(project, 'test/released');
  rmSync(copy, { recursive: true, force: true });
  mkdirSync(copy);
  for (const name of readdirSync(import.meta.dirname)) {
    // The tests that run released clients record nothing, and fail without the directories of earlier releases.
    if (name.endsWith('.ts') && (!name.endsWith('.test.ts') || /^(names|cluster|types)\./.test(name)))
      cpSync(join(import.meta.dirname, name), join(copy, name));
  }
  cpSync(join(import.meta.dirname, '../support/releases.ts'), join(project, 'test/support/releases.ts'));
  const env = { ...process.env, [FOLDER_VARIABLE]: target };
  execFileSync('npx', ['vitest', 'run', 'test/released'], { cwd: project, env, stdio: 'inherit' });
  execFileSync('npx', ['biome', 'format', '--write', target], { stdio: 'inherit' });
  const program = join(target, 'program.ts');
  const unused = unusedNames(join(project, 'dist/types'), existsSync(program) ? readFileSync(program, 'utf8') : '');
  if (unused.length > 0) throw new Error(`${program} does not use ${unused.join(', ')}`);
} finally {
  rmSync(project, { recursive: true });
}

/** Returns the package's exports, and their members, that the program does not mention. */
function unusedNames(types: string, program: string): string[] {
  const read = (file: string) => readFileSync(join(types, file), 'utf8');
  const files = readdirSync(types, { recursive: true, encoding: 'utf8' }).filter((file) => file.endsWith('.d.ts'));
  const text = files.map(read).join('\n');
  const { exports }: { exports: Record<string, { types?: { default: string } }> } = JSON.parse(
    read('../../package.json'),
  );
  const entryFiles = Object.values(exports).flatMap((entry) =>
    entry.types ? [join('../..', entry.types.default)] : [],
  );
  const entries = entryFiles.map((file) => withReexports(types, file)).join('\n');
  const lists = Array.from(entries.matchAll(/^export (?:type )?\{([^}]*)\}/gm), ([, list = '']) => list);
  const declarations = entries.matchAll(
    /^export (?:declare |default )?(?:function|interface|class|type|const) (\w+)/gm,
  );
  const exported = [
    ...lists.flatMap((list) => list.replaceAll(/\btype\b/g, '').match(/\w+/g) ?? []),
    ...Array.from(declarations, ([, name = '']) => name),
  ];
  const members = exported.flatMap((name) => {
    const [, body = ''] =
      new RegExp(`^export (?:declare class|interface) ${name}\\b[^{]*\\{\\n(.*?)^\\}`, 'ms').exec(text) ?? [];
    return Array.from(body.matchAll(/^ +(?:readonly )?(?!constructor)(\w+)\??[:(<]/gm), ([, member = '']) => member);
  });
  const all = new Set([...exported, ...members]);
  return [...all].filter((name) => !new RegExp(`\\b${name}\\b`).test(program));
}

/** The text of a declaration file, followed by that of the files it re-exports with `export *`. */
function withReexports(types: string, file: string): string {
  const text = readFileSync(join(types, file), 'utf8');
  const sources = Array.from(
    text.matchAll(/^export (?:type )?\* from ['"](.+)\.[jt]s['"]/gm),
    ([, path]) => `${path}.d.ts`,
  );
  return [text, ...sources.map((source) => withReexports(types, join(dirname(file), source)))].join('\n');
}
