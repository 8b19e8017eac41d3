import { spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { pathToFileURL } from 'node:url';

/** `npm run learn`: builds the lessons page and opens it in the browser. */
const FILE = 'build/learn.html';
const OPENERS = { darwin: ['open'], win32: ['cmd', '/c', 'start', ''] };

const { buildLessons } = await import('./page.js').catch((error) => {
  // A fresh clone has no node_modules yet.
  if (error.code !== 'ERR_MODULE_NOT_FOUND') throw error;
  console.error(
    'The packages that build the lessons are not installed. Run "npm ci" first, then "npm run learn" again.',
  );
  process.exit(1);
});
mkdirSync('build', { recursive: true });
await buildLessons(FILE);
const url = pathToFileURL(resolve(FILE)).href;
console.log(`Raft lessons: ${url}\nThe file is self-contained: open it directly, or host it on any web server.`);
const [opener, ...args] = OPENERS[process.platform] ?? ['xdg-open'];
const child = spawn(opener, [...args, url], { stdio: 'ignore', detached: true });
// If no browser opens, the user can still copy the printed URL.
child.on('error', () => {});
child.unref();
