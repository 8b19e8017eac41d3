/** The `npm install` lines of the manual and the examples, and the versions with which the pinned tests run them. */
import { readdirSync, readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';

const ROOT = resolve(import.meta.dirname, '../..');
const readText = (path: string) => readFileSync(join(ROOT, path), 'utf8');

/** Splits `name@version`. The version is empty if there is none. */
export function parsePackage(text: string): { name: string; version: string } {
  const at = text.lastIndexOf('@');
  return at > 0 ? { name: text.slice(0, at), version: text.slice(at + 1) } : { name: text, version: '' };
}

/** Turns `keyv@6.3.0` into `keyv@6`. */
export const withMajorOnly = (text: string) => text.replace(/(@\d+)\..*$/, '$1');

const devDependencies: Record<string, string> = JSON.parse(readText('package.json')).devDependencies;

/** To move a line to a new major version, change it here too, and run `npm run test:latest`. */
const PINNED = [
  '@fastify/cookie@11.1.6',
  '@fastify/session@11.2.2',
  '@nestjs/cache-manager@12.0.6',
  'cache-manager@8.0.1',
  'cacheable@4.0.0',
  'fastify@5.12.10',
  'got@16.4.0',
  'keyv@6.3.0',
  'nitro@3.0.26123000',
  'nitropack@2.14.0',
  'rolldown@1.6.0',
  'unstorage@2.0.0-beta.0',
  ...Object.entries(devDependencies).map(([name, range]) => `${name}@${range.replace(/^[~^]/, '')}`),
];

/** Returns the exact version that the pinned tests install for `keyv@6`. A line must name a prerelease in full. */
export const pinnedVersionOf = (text: string) =>
  PINNED.find((pinned) => text === (parsePackage(pinned).version.includes('-') ? pinned : withMajorOnly(pinned)));

const filesUnder = (folder: string) =>
  readdirSync(join(ROOT, folder), { recursive: true, encoding: 'utf8' })
    .filter((name) => /\.(md|js|py|sh)$/.test(name))
    .map((name) => `${folder}/${name}`);

/** Returns the packages that each `npm install` in a text takes from the registry, leaving out options and paths. */
export function installsIn(text: string): string[][] {
  return [...text.matchAll(/\bnpm (?:install|i|add) ([^`'&|;#\n]*)/g)]
    .map(([, words = '']) => words.split(' ').filter((word) => /^(@[\w.-]+\/)?\w[\w.-]*(@\S+)?$/.test(word)))
    .filter((packages) => packages.length > 0);
}

export const INSTALL_LINES = ['README.md', ...filesUnder('docs'), ...filesUnder('examples')].flatMap((file) =>
  installsIn(readText(file)).map((packages) => ({ file, packages, line: packages.join(' ') })),
);
