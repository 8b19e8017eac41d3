import { cpSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';

/**
 * Removes the declaration files that the package's exports do not need; the compiler emits them for every module that
 * the library loads, which is nearly all of raftkv. Then copies the remaining files for the CommonJS build.
 */
const [, , FOLDER] = process.argv;
const { exports } = JSON.parse(readFileSync('package.json', 'utf8'));
const published = Object.values(exports).flatMap(({ types }) => types?.default ?? []);

const needed = new Set();
const open = published.map((file) => join(FOLDER, relative('dist/types', file)));
for (let file = open.pop(); file !== undefined; file = open.pop()) {
  if (needed.has(file)) continue;
  needed.add(file);
  const relativeImports = readFileSync(file, 'utf8').matchAll(/(?:from |import\()["'](\.[^"']+)\.[jt]s["']/g);
  for (const [, path = ''] of relativeImports) open.push(join(dirname(file), `${path}.d.ts`));
}

/** Returns whether the folder is empty afterwards. */
function prune(folder) {
  const kept = readdirSync(folder).filter((name) => {
    const path = join(folder, name);
    const isNeeded = statSync(path).isDirectory() ? !prune(path) : needed.has(path);
    if (!isNeeded) rmSync(path, { recursive: true });
    return isNeeded;
  });
  return kept.length === 0;
}
prune(FOLDER);

// TypeScript takes the module format of a declaration file from the nearest package.json.
// Without a filter, Node.js 22 and 24 copy in native code, which can crash on Windows if a path is not ASCII.
cpSync(FOLDER, `${FOLDER}-cjs`, { recursive: true, filter: () => true });
writeFileSync(`${FOLDER}-cjs/package.json`, '{ "type": "commonjs" }\n');
