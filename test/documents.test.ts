import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createProgram } from '../src/cli/program.ts';
import { withSlashes } from './support/platform.ts';

/**
 * Checks the Markdown documents: links, anchors, paths and commands exist, in the repository and in the package; the
 * index is complete; and the pages and headings that the code cites exist.
 */
const root = resolve(import.meta.dirname, '..');

const readText = (path: string) => readFileSync(join(root, path), 'utf8');

function filesUnder(folder: string): string[] {
  return readdirSync(join(root, folder), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => withSlashes(relative(root, join(entry.parentPath, entry.name))));
}

const markdownUnder = (folder: string) => filesUnder(folder).filter((path) => path.endsWith('.md'));

const foldersIn = (folder: string) =>
  readdirSync(join(root, folder)).filter((name) => statSync(join(root, folder, name)).isDirectory());

const withoutFences = (text: string) => text.replace(/^( *)(```+)[\s\S]*?^\1\2 *$/gm, '');
const withoutCode = (text: string) => withoutFences(text).replace(/`[^`\n]*`/g, '');

/** The anchors that GitHub gives to the headings of a Markdown text. */
function anchorsOf(text: string): Set<string> {
  const anchors = new Set<string>();
  const seen = new Map<string, number>();
  for (const [, heading = ''] of withoutFences(text).matchAll(/^#{1,6} +(.*?) *#*$/gm)) {
    const plain = heading.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').replace(/[`*]/g, '');
    const slug = plain
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-');
    const count = seen.get(slug) ?? 0;
    seen.set(slug, count + 1);
    anchors.add(count === 0 ? slug : `${slug}-${count}`);
  }
  return anchors;
}

/** Returns the targets of inline links, images and link definitions, except for external URLs. */
function relativeLinks(text: string): string[] {
  const plain = withoutCode(text);
  const inline = [...plain.matchAll(/\]\(<?([^)\s>]+)>?(?: +"[^"]*")?\)/g)];
  const definitions = [...plain.matchAll(/^ {0,3}\[[^\]]+\]: *<?(\S+?)>?(?: |$)/gm)];
  return [...inline, ...definitions].map(([, target = '']) => target).filter((target) => !/^[a-z]+:/i.test(target));
}

/** Returns the file or directory that a link points to, relative to the repository. */
function linkedPath(from: string, target: string): string {
  const [path = ''] = target.split('#');
  return path === '' ? from : withSlashes(join(dirname(from), decodeURIComponent(path)));
}

/** Describes why a link is broken, or returns null if it resolves. */
function missingTarget(from: string, target: string): string | null {
  const [, anchor] = target.split('#');
  const file = linkedPath(from, target);
  if (file.startsWith('..') || !existsSync(join(root, file))) return `${target}: there is no ${file}`;
  if (anchor === undefined) return null;
  return anchorsOf(readText(file)).has(anchor) ? null : `${target}: there is no such heading in ${file}`;
}

const TOP_FOLDERS = ['src', 'test', 'docs', 'bin', 'examples', 'deploy', 'scripts'];
const SOURCE_FOLDERS = foldersIn('src');

/** Resolves a word that looks like a path in the repository or in `src`. Returns null for any other word. */
function repositoryPathOf(word: string): string | null {
  const [, first = '', rest = ''] = /^([\w.-]+)\/([\w./*{},-]*)$/.exec(word) ?? [];
  // For a glob, check the directory that contains it.
  const path = join(first, rest.replace(/(^|\/)[^/]*[*{].*$/, ''));
  if (TOP_FOLDERS.includes(first)) return path;
  return SOURCE_FOLDERS.includes(first) ? join('src', path) : null;
}

function missingPaths(text: string): string[] {
  const words = [...withoutFences(text).matchAll(/`([^`\n]+)`/g)].flatMap(([, code = '']) => code.split(/\s+/));
  return words.filter((word) => {
    const path = repositoryPathOf(word);
    return path !== null && !existsSync(join(root, path));
  });
}

const SCRIPTS = Object.keys(JSON.parse(readText('package.json')).scripts);

/** The command lines of `raftkv` and npm in a text, in backticks or in fences. */
function commandLines(text: string): string[] {
  const fences = [...text.matchAll(/^ *```(?:sh|console).*\n([\s\S]*?)^ *```$/gm)].flatMap(([, code = '']) =>
    code.split('\n'),
  );
  const words = [...withoutFences(text).matchAll(/`([^`\n]+)`/g)].map(([, code = '']) => code);
  const starts = /(?:^|[|;(] *|\$ |sudo |-- |do |until )(?=raftkv |npx raftkv |npm run )/;
  return [...fences, ...words].flatMap((line) =>
    line.split(starts).filter((part) => /^(npx )?raftkv |^npm run /.test(part)),
  );
}

/** The first command or option in a command line that does not exist; null if all do. */
function unknownIn(line: string): string | null {
  const words =
    line
      .replace(/^npx /, '')
      .split(/ *[|<>#;&…]/)[0]
      ?.split(/ +/) ?? [];
  if (words[0] === 'npm') return SCRIPTS.includes(words[2] ?? '') ? null : line;
  let command = createProgram();
  const options = new Set(['--help', '--version']);
  for (const word of words.slice(1)) {
    for (const { long } of command.options) options.add(long ?? '');
    const next = command.commands.find((each) => each.name() === word);
    if (next !== undefined) command = next;
    else if (/^--[a-z]/.test(word) && !options.has(word.replace(/=.*/, ''))) return `${line}: ${word}`;
    else if (command.commands.length > 0 && /^[a-z]+$/.test(word)) return `${line}: ${word}`;
  }
  return null;
}

const INDEX = 'docs/README.md';
const documents = ['README.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'SECURITY.md', ...markdownUnder('docs')];

const linkedPathsIn = (path: string) => relativeLinks(readText(path)).map((target) => linkedPath(path, target));

describe('documents', () => {
  it.each([...documents, 'src/README.md'])('%s has no broken link', (path) => {
    const missing = relativeLinks(readText(path)).map((target) => missingTarget(path, target));
    expect(missing.filter((one) => one !== null)).toEqual([]);
  });

  it.each(documents)('%s names only files and folders that exist', (path) => {
    expect(missingPaths(readText(path))).toEqual([]);
  });

  it.each(documents)('%s names only commands and options that exist', (path) => {
    const unknown = commandLines(readText(path)).map(unknownIn);
    expect(unknown.filter((one) => one !== null)).toEqual([]);
  });

  // An interactive zsh passes a pasted `# comment` on as arguments.
  it.each([...documents, 'test/README.md'])('%s has comments only in scripts, not in commands to paste', (path) => {
    const blocks = readText(path).matchAll(/^ *```(sh|console).*\n(?!#!)([\s\S]*?)^ *```$/gm);
    const typed = [...blocks].flatMap(([, kind, code = '']) =>
      code.split('\n').filter((line) => kind === 'sh' || line.startsWith('$ ')),
    );
    expect(typed.filter((line) => /(^|\s)#/.test(line.replace(/'[^']*'|"[^"]*"/g, '')))).toEqual([]);
  });

  it('are searched for commands', () => {
    const text =
      '```sh\nnpx raftkv status --no 1 | raftkv bogus\n```\n`raftkv member add 4 --learner` `npm run no` `raftkv member no`\n';
    expect(commandLines(text)).toHaveLength(5);
    expect(
      commandLines(text)
        .map(unknownIn)
        .filter((one) => one !== null),
    ).toHaveLength(4);
  });

  it('are searched for links, headings and paths', () => {
    const text =
      '# A `b`: c\n## A b c\n```\n# no\n[no](no.md)\n```\n[x](y.md#z) `[no](no)` [w](https://w)\n[d]: e.md\n' +
      '`src/no.ts` `npx vitest run raft/no.ts` `raft/*.ts` `no/no.ts` `test/tidy.test.ts`\n';
    expect([...anchorsOf(text)]).toEqual(['a-b-c', 'a-b-c-1']);
    expect(relativeLinks(text)).toEqual(['y.md#z', 'e.md']);
    expect(missingPaths(text)).toEqual(['src/no.ts', 'raft/no.ts']);
    expect(missingTarget(INDEX, '../README.md#raftkv')).toBeNull();
    expect(missingTarget(INDEX, '../README.md#no')).not.toBeNull();
    expect(missingTarget(INDEX, 'CHANGELOG.md')).not.toBeNull();
  });

  it('are all linked from the index', () => {
    const linked = [INDEX, ...linkedPathsIn(INDEX)];
    expect(documents.filter((path) => !linked.includes(path))).toEqual([]);
  });
});

/** Returns the files that `npm publish` would include. */
function packagedFiles(): string[] {
  const json = execFileSync('npm', ['pack', '--dry-run', '--json', '--ignore-scripts'], {
    cwd: root,
    encoding: 'utf8',
  });
  const [{ files }]: [{ files: { path: string }[] }] = JSON.parse(json);
  return files.map(({ path }) => path);
}

describe('the installed package', () => {
  /** Pages for contributors assume a clone, so they may link to source code. All other links must work offline. */
  const isForContributors = (path: string) => path === 'CONTRIBUTING.md' || path.startsWith('docs/internals/');

  it('contains every document and everything that it links to', { tags: 'long' }, () => {
    const files = packagedFiles();
    const isPackaged = (path: string) => files.some((file) => file === path || file.startsWith(join(path, '/')));
    expect(documents.filter((path) => !isPackaged(path))).toEqual([]);

    const broken = documents.flatMap((page) =>
      linkedPathsIn(page)
        .filter((path) => existsSync(join(root, path)) && !isPackaged(path))
        .filter((path) => !isForContributors(page) || path.startsWith('docs/'))
        .map((path) => `${page} links to ${path}`),
    );
    expect(broken).toEqual([]);
  });
});

/** The name is not published, so these commands would fail or fetch somebody else's package. */
const INSTALLS_BY_NAME =
  /\b(?:npm|pnpm|yarn|bun|deno)(?: +-\S+| +global)* +(?:i|install|add|update|exec|dlx|x)(?: +[\w@:=-]+)*? +(?:npm:)?raftkv(?:@\S+)?(?![\w/-]|\.\w)|\bbunx +raftkv|\bnpx +(?:-y|--yes) +raftkv|\bnpx +raftkv@/;

describe('the unpublished package name', () => {
  const paths = [...documents, ...['deploy', 'examples', 'bin', 'src'].flatMap(filesUnder)];

  it('is never installed by a document, a deployment file or a message', () => {
    expect(paths.filter((path) => INSTALLS_BY_NAME.test(readText(path)))).toEqual([]);
  });

  it('is searched for in the commands of package managers', () => {
    const byName = ['sudo npm install --global raftkv', '`npm i express raftkv`', 'yarn add raftkv@1', 'npx -y raftkv'];
    const others = ['npm install ./raftkv-0.3.0.tgz', 'npm install raftkv-0.3.0.tgz', 'npm i a && raftkv spawn'];
    expect([...byName, ...others].filter((line) => INSTALLS_BY_NAME.test(line))).toEqual(byName);
  });
});

/** Directories whose comments and messages cite pages and headings. */
const CITING_FOLDERS = ['src', 'test', 'scripts', 'deploy'];

/** Finds citations of the form `docs/page.md` or `docs/page.md, "Heading"` in comments and messages. */
function citationsIn(text: string): { readonly page: string; readonly heading?: string }[] {
  const joined = text.replace(/\n\s*(?:\*|\/\/|#)?[ \t]*/g, ' ');
  const citations = joined.matchAll(/\b(docs\/[\w/-]+\.md)(?:, "([^"]+)")?/g);
  return [...citations].map(([, page = '', heading]) => ({ page, ...(heading !== undefined && { heading }) }));
}

describe('documents and comments', () => {
  const paths = CITING_FOLDERS.flatMap(filesUnder).filter((path) => path !== 'test/documents.test.ts');
  const texts = paths.map((path) => [path, readText(path)] as const);

  it('cites pages and headings that exist', () => {
    const wrong = texts.flatMap(([path, text]) =>
      citationsIn(text)
        .filter(({ page, heading }) => {
          if (!existsSync(join(root, page))) return true;
          return heading !== undefined && !anchorsOf(readText(page)).has([...anchorsOf(`# ${heading}`)][0] ?? '');
        })
        .map((citation) => ({ path, ...citation })),
    );
    expect(wrong).toEqual([]);
  });

  it('is searched for citations across line breaks', () => {
    const text = ' * see docs/a.md, "One\n * two", and `docs/guides/b.md`.\n// (docs/c-d.md,\n// "E")';
    expect(citationsIn(text)).toEqual([
      { page: 'docs/a.md', heading: 'One two' },
      { page: 'docs/guides/b.md' },
      { page: 'docs/c-d.md', heading: 'E' },
    ]);
  });
});
