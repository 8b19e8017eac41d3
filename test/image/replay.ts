import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { userInfo } from 'node:os';
import { basename, dirname, join, resolve } from 'node:path';
import { promisify } from 'node:util';
import { npmEnvironment } from '../support/install-packages.ts';

/**
 * Builds a Dockerfile without a container engine. Each stage is an empty directory, and absolute paths are moved into
 * it. This machine's Node.js, shell and user take the place of the base image's. Unsupported syntax is an error.
 */

export interface Image {
  readonly root: string;
  workdir: string;
  readonly env: Record<string, string>;
  readonly commands: Record<'ENTRYPOINT' | 'CMD' | 'HEALTHCHECK', string[]>;
}

const CONTEXT = 'context';

export async function replayDockerfile(file: string, project: string, folder: string): Promise<Image> {
  copyContext(`${file}.dockerignore`, project, join(folder, CONTEXT));
  let image: Image | undefined;
  for (const line of linesOf(file)) {
    const [instruction = '', ...words] = line.split(/\s+/);
    if (instruction === 'FROM') image = createStage(join(folder, words[2] ?? 'image'));
    else if (image !== undefined) await apply(image, instruction, words);
  }
  if (image === undefined) throw new Error(`${file} has no FROM`);
  return image;
}

function linesOf(file: string): string[] {
  return (
    readFileSync(file, 'utf8')
      .replaceAll('\\\n', '')
      .match(/^[^#\n].*/gm) ?? []
  );
}

function copyContext(ignoreFile: string, project: string, context: string): void {
  const [first, ...exceptions] = linesOf(ignoreFile);
  if (first !== '*' || !exceptions.every((line) => line.startsWith('!')))
    throw new Error(`${ignoreFile} must exclude everything, and then list exceptions`);
  for (const path of exceptions.flatMap((line) => expand(project, line.slice(1))))
    cpSync(join(project, path), join(context, path), { recursive: true });
}

/** Supports a `*` at the start of a file name. */
function expand(root: string, pattern: string): string[] {
  const [directory = '', suffix] = pattern.split('*');
  if (suffix === undefined) return [pattern];
  return readdirSync(join(root, directory)).flatMap((name) => (name.endsWith(suffix) ? directory + name : []));
}

function createStage(root: string): Image {
  const bin = join(root, 'usr/local/bin');
  mkdirSync(bin, { recursive: true });
  // `npm run` adds this repository's tools to PATH, where they would hide a missing dependency.
  const inherited = (process.env['PATH'] ?? '').split(':').filter((path) => !path.endsWith('node_modules/.bin'));
  const env = { PATH: [bin, ...inherited].join(':') };
  return { root, workdir: root, env, commands: { ENTRYPOINT: [], CMD: [], HEALTHCHECK: [] } };
}

async function apply(image: Image, instruction: string, words: string[]): Promise<void> {
  const text = relocate(image, words.join(' '));
  switch (instruction) {
    case 'WORKDIR':
      image.workdir = resolve(image.workdir, text);
      mkdirSync(image.workdir, { recursive: true });
      return;
    case 'COPY':
      return copy(image, words);
    case 'RUN':
      return run(image, text);
    case 'ENV':
      for (const [, name = '', value = ''] of text.matchAll(/(\w+)=(\S*)/g)) image.env[name] = value;
      return;
    case 'ENTRYPOINT':
    case 'CMD':
    case 'HEALTHCHECK':
      image.commands[instruction] = JSON.parse(text.slice(text.indexOf('[')));
      return;
    case 'USER':
    case 'EXPOSE':
      return;
    default:
      throw new Error(`cannot replay ${instruction}`);
  }
}

const relocate = ({ root }: Image, text: string) => text.replace(/(?<=^|[\s="'<>])\//g, `${root}/`);

function copy(image: Image, words: string[]): void {
  const stage = /^--from=(.+)/.exec(words[0] ?? '')?.[1];
  const from = join(image.root, '..', stage ?? CONTEXT);
  const target = relocate(image, words.at(-1) ?? '');
  for (const path of words.slice(stage === undefined ? 0 : 1, -1).flatMap((pattern) => expand(from, pattern))) {
    const keepsName = target.endsWith('/') && statSync(join(from, path)).isFile();
    const destination = resolve(image.workdir, target, keepsName ? basename(path) : '');
    mkdirSync(dirname(destination), { recursive: true });
    cpSync(join(from, path), destination, { recursive: true, verbatimSymlinks: true });
  }
}

async function run(image: Image, script: string): Promise<void> {
  const { uid, gid } = userInfo();
  const npm = { npm_config_prefer_offline: 'true', npm_config_audit: 'false', npm_config_include: undefined };
  const options = {
    cwd: image.workdir,
    env: { ...npmEnvironment(), NODE_ENV: undefined, NODE_PATH: undefined, ...npm, ...image.env },
  };
  await promisify(execFile)('sh', ['-c', script.replace('-o node -g node', `-o ${uid} -g ${gid}`)], options);
}
