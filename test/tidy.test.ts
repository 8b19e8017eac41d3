import { readdirSync, readFileSync, statSync } from 'node:fs';
import { constants } from 'node:os';
import { dirname, join, relative, resolve } from 'node:path';
import { getSystemErrorMap } from 'node:util';
import { describe, expect, it } from 'vitest';
import { withSlashes } from './support/platform.ts';

/**
 * Enforces the architecture (docs/internals/architecture.md). Each top-level directory of `src` is a module in a layer,
 * and a file imports only from its own module and from lower layers. There are no import cycles between files, or
 * between the subdirectories of a module, so the code can be read from the bottom up.
 */
const LAYERS: Record<string, number> = {
  base: -1,
  raft: 0,
  kv: 0,
  requests: 1,
  memcached: 2,
  storage: 3,
  transport: 3,
  client: 3,
  http: 3,
  placement: 3,
  scenario: 4,
  replica: 4,
  adapters: 4,
  coordination: 4,
  server: 5,
  config: 5,
  offline: 5,
  node: 6,
  page: 6,
  replay: 6,
  archive: 7,
  undo: 7,
  cli: 8,
  library: 8,
};

/** Modules above layer 0 that, like it, do no I/O and read no clock. */
const PURE_MODULES = ['requests', 'memcached', 'placement', 'scenario', 'http'];
/** The only built-in modules that pure code may import. */
const PURE_NODE_MODULES = ['node:buffer', 'node:zlib'];
const IMPURE = /\b(Date\.|new Date|performance\.|setTimeout|setInterval|setImmediate|Math\.random|process\.|console\.)/;
/** Simulated modules must get time from `Clock`, so that the simulator controls it. */
const HIDDEN_TIME = /\b(Date\.now|performance\.now|setTimeout|setInterval|setImmediate|Math\.random)\b/;
const SIMULATED_MODULES = ['storage', 'transport', 'replica', 'server', 'offline'];
/** Runs only in CLI commands, on the files of a stopped node. */
const NOT_SIMULATED = ['offline/directory.ts'];
/** The real disk, and the directory lock, which concerns processes and is not simulated. */
const MAY_USE_FILES = ['storage/disk/disk.ts', 'storage/lock/system.ts'];

/** What any file may import from `node:fs`. `writeSync` needs a descriptor, such as that of standard output. */
const READS_FILES =
  /^(type \w+|constants|createReadStream|writeSync|(access|close|exists|[fl]?stat|read|readdir|readFile|readlink|realpath)(Sync)?)$/;
/** The files that import more, and why. All others write through one of the first two, which sync. */
const MAY_WRITE_FILES = {
  'storage/disk/disk.ts': 'the disk of nodes and archivers',
  'cli/files/durable-files.ts': 'the files of commands',
  'cli/files/output-file.ts': 'streams a file, which durable-files.ts names',
  'offline/directory.ts': 'changes owners, and removes staging directories',
  'storage/lock/system.ts': 'a lock ends with its process',
  'base/process-markers.ts': 'a marker ends with its process',
  'base/temporary-files.ts': 'temporary files',
  'base/busy-files.ts': 'removes temporary files',
  'library/cluster.ts': 'a temporary cluster',
  'library/child-node.ts': 'the logs of a temporary cluster',
  'cli/commands/cli/history.ts': 'shell history is best effort',
  'cli/terminal/signals.ts': 'opens devices',
  'cli/terminal/standard-streams.ts': 'opens pipes',
  'cli/terminal/blocking-output.ts': 'writes to the standard streams',
  'config/bounded-input.ts': 'opens files to read them',
};

/** The entry points of a node process. */
const NODE_ENTRIES = ['cli/node-program.ts'];
/** Every package listed here slows down a node's startup. Import others lazily, where they are needed. */
const NODE_PACKAGES = ['@exodus/bytes/encoding-lite.js', 'commander', 'jsonc-parser', 'pino', 'zod/mini'];
/** `import` of these takes much longer than `process.getBuiltinModule`, see server/admin/admin-port.ts. */
const SLOW_IMPORTS = ['node:http'];

const root = resolve(import.meta.dirname, '..');
const src = join(root, 'src');
const nameOf = (path: string) => withSlashes(relative(src, path));

interface SourceFile {
  /** From `src`, as in `kv/items/store.ts`. */
  readonly name: string;
  readonly code: string;
  /** The import specifiers, as written. */
  readonly imports: readonly string[];
  /** The files of `src` among the imports. */
  readonly uses: readonly string[];
}

function filesUnder(folder: string): string[] {
  return readdirSync(folder).flatMap((name) => {
    const path = join(folder, name);
    return statSync(path).isDirectory() ? filesUnder(path) : [path];
  });
}

function importsOf(text: string): string[] {
  const statements = /(?:^|\n)\s*(?:import|export)\s(?:[^;'"]*?\sfrom\s)?\s*'([^']+)'|\bimport\s*\(\s*'([^']+)'/g;
  return [...text.matchAll(statements)].map((match) => match[1] ?? match[2] ?? '');
}

/** Returns a file's static imports, excluding type-only ones. */
function loadedWith({ name, code }: SourceFile): string[] {
  const statements = /(?:^|\n)(?:import|export)\s(?!type\s)(?:[^;'"]*?\sfrom\s)?\s*'([^']+)'/g;
  const loaded = [...code.matchAll(statements)].map((match) => match[1] ?? '');
  return loaded.map((to) => (to.startsWith('.') ? nameOf(resolve(src, dirname(name), to)) : to));
}

const withoutComments = (text: string) => text.replace(/\/\*[\s\S]*?\*\//g, '').replace(/(^|\s)\/\/.*$/gm, '');

function readSource(path: string): SourceFile {
  const text = readFileSync(path, 'utf8');
  const code = withoutComments(text);
  const imports = importsOf(code);
  const uses = imports.filter((s) => s.startsWith('.')).map((s) => nameOf(resolve(dirname(path), s)));
  return { name: nameOf(path), code, imports, uses };
}

const files = filesUnder(src)
  .filter((path) => /\.tsx?$/.test(path))
  .map(readSource);

/** Returns the module, or top-level directory, of a file. */
const moduleOf = (name: string) => name.split('/')[0] ?? '';

/** Returns the strongly connected components that have at least two members. */
function findCycles(uses: ReadonlyMap<string, Iterable<string>>): string[][] {
  const reach = new Map([...uses.keys()].map((from) => [from, reachedFrom(from, uses)]));
  const cycles = [...reach].map(([from, reached]) => [...reached].filter((to) => reach.get(to)?.has(from)).sort());
  const distinct = new Map(cycles.filter((cycle) => cycle.length > 1).map((cycle) => [cycle.join(), cycle]));
  return [...distinct.values()];
}

function reachedFrom(from: string, uses: ReadonlyMap<string, Iterable<string>>): Set<string> {
  const reached = new Set<string>();
  const open = [from];
  for (let next = open.pop(); next !== undefined; next = open.pop()) {
    for (const to of uses.get(next) ?? []) {
      if (reached.has(to)) continue;
      reached.add(to);
      open.push(to);
    }
  }
  return reached;
}

/** Returns the import graph of a module's subdirectories. Its top-level files count as one more. */
function subdirectoryGraph(top: string): Map<string, Set<string>> {
  const graph = new Map<string, Set<string>>();
  for (const { name, uses } of files.filter((file) => moduleOf(file.name) === top)) {
    const used = graph.get(dirname(name)) ?? new Set();
    graph.set(dirname(name), used);
    for (const target of uses)
      if (moduleOf(target) === top && dirname(target) !== dirname(name)) used.add(dirname(target));
  }
  return graph;
}

describe('tidy', () => {
  for (const { name, code, imports, uses } of files) {
    const module = moduleOf(name);
    const layer = LAYERS[module];

    it(`${name} is in a known layer and imports only from its own module and lower layers`, () => {
      expect(layer, `src/${module} is in no layer`).toBeDefined();
      for (const target of uses) {
        if (moduleOf(target) === module) continue;
        expect(LAYERS[moduleOf(target)], `${name} imports ${target}`).toBeLessThan(layer ?? Number.NEGATIVE_INFINITY);
      }
    });

    if (layer === 0 || PURE_MODULES.includes(module) || dirname(name) === 'page/editing') {
      it(`${name} does no I/O and reads no clock`, () => {
        expect(code).not.toMatch(IMPURE);
        expect(imports.filter((s) => !s.startsWith('.') && !PURE_NODE_MODULES.includes(s))).toEqual([]);
      });
    }

    if (SIMULATED_MODULES.includes(module) && !NOT_SIMULATED.includes(name)) {
      it(`${name} uses no clock or file that the simulator cannot control`, () => {
        expect(code).not.toMatch(HIDDEN_TIME);
        if (!MAY_USE_FILES.includes(name)) expect(imports.filter((s) => s.startsWith('node:fs'))).toEqual([]);
      });
    }
  }

  it('has no CLI command that imports from another, and no shared CLI code that imports from a command', () => {
    const commandOf = (name: string) => /^cli\/(?:commands|definitions)\/([\w-]+)/.exec(name)?.[1];
    const imports = files
      .filter(({ name }) => dirname(name) !== 'cli')
      .flatMap(({ name, uses }) =>
        uses
          .filter((used) => used.startsWith('cli/commands/') && commandOf(used) !== commandOf(name))
          .map((used) => `${name} → ${used}`),
      );
    expect(imports).toEqual([]);
  });

  it('writes files only through the code that syncs them', () => {
    const writers = files.filter(({ code }) => {
      const uses = [...code.matchAll(/(?:import \{([^}]*)\} from )?'(?:node:)?fs(?:\/promises)?'/g)];
      const names = uses.flatMap(([, list = 'everything']) => list.match(/\w[\w ]*\w/g) ?? []);
      return names.some((name) => !READS_FILES.test(name));
    });
    expect(writers.map(({ name }) => name).sort()).toEqual(Object.keys(MAY_WRITE_FILES).sort());
  });

  it('gets the system error codes that Node.js cannot name from systemErrorCode()', () => {
    const named = [...getSystemErrorMap().values()].map(([name]) => name);
    const unnamed = Object.keys(constants.errno).filter((name) => !named.includes(name));
    for (const { name, code } of files)
      if (unnamed.some((each) => code.includes(`'${each}'`))) expect(code, name).toContain('systemErrorCode(');
  });

  it('has no import cycle between files', () => {
    expect(
      findCycles(
        new Map([
          ['a', ['b']],
          ['b', ['c']],
          ['c', ['b']],
        ]),
      ),
    ).toEqual([['b', 'c']]);
    const cycles = findCycles(new Map(files.map(({ name, uses }) => [name, uses])));
    expect(cycles.flat().sort()).toEqual([]);
  });

  it('loads only these packages when a node starts', () => {
    const loads = new Map(files.map((file) => [file.name, loadedWith(file)]));
    const loaded = new Set(NODE_ENTRIES.flatMap((entry) => [entry, ...reachedFrom(entry, loads)]));
    const packages = [...loaded].filter((name) => !name.endsWith('.ts') && !name.startsWith('node:'));
    expect(packages.sort()).toEqual(NODE_PACKAGES);
    for (const [name, imports] of loads) {
      expect(
        imports.filter((s) => SLOW_IMPORTS.includes(s)),
        name,
      ).toEqual([]);
    }
  });

  it('lists no exception for a file that is gone', () => {
    const names = files.map(({ name }) => name);
    for (const listed of [...NOT_SIMULATED, ...MAY_USE_FILES]) expect(names).toContain(listed);
  });

  it('has no import cycle between the subdirectories of a module', () => {
    for (const top of Object.keys(LAYERS)) expect(findCycles(subdirectoryGraph(top)), top).toEqual([]);
  });

  it('keeps the client protocols behind server/protocols/protocols.ts', () => {
    const isProtocolCode = (name: string) => /^(memcached|http|server\/protocols)\//.test(name);
    const neutral = files.filter(({ name }) => moduleOf(name) === 'server' && !isProtocolCode(name));
    const imports = neutral.flatMap(({ name, uses }) => uses.filter(isProtocolCode).map((used) => `${name} → ${used}`));
    expect(imports).toEqual(['server/clients/connection-host.ts → server/protocols/protocols.ts']);
    const readers = neutral.filter(({ code }) => /\.protocolData\b/.test(code)).map(({ name }) => name);
    expect(readers, 'files that touch the protocol data of a slot').toEqual(['server/clients/pipeline.ts']);
  });

  it('has the layers and the pure modules that docs/internals/architecture.md draws', () => {
    const page = readFileSync(join(root, 'docs/internals/architecture.md'), 'utf8');
    const drawn = [...page.matchAll(/"(?:(\d) )?<b>(\w+)\/</g)].map(([, layer, name]) => [name, Number(layer ?? -1)]);
    expect(Object.fromEntries(drawn)).toEqual(LAYERS);
    const pure = Object.keys(LAYERS).filter((name) => LAYERS[name] === 0 || PURE_MODULES.includes(name));
    expect(/class (\S+) pure/.exec(page)?.[1]?.split(',').sort()).toEqual(pure.sort());
  });

  it('has no directory that the layers or src/README.md leave out', () => {
    const lines = readFileSync(join(root, 'src/README.md'), 'utf8').split('\n');
    const isDescribed = (folder: string) => {
      const [top = '', subdirectory] = folder.split('/');
      if (subdirectory === undefined) return top in LAYERS;
      return lines.some((line) => line.startsWith(`| \`${top}/\` |`) && line.includes(`\`${subdirectory}\``));
    };
    const folders = new Set(files.map(({ name }) => dirname(name)));
    expect([...folders].filter((folder) => !isDescribed(folder))).toEqual([]);
  });

  // Test files share workers, which load each module once, so such a hook would run only for the first file. The setup
  // file is the exception: it runs for every test file.
  it('has no test helper that registers hooks when it is loaded', () => {
    const modules = filesUnder(join(root, 'test')).filter((path) => path.endsWith('.ts') && !path.endsWith('.test.ts'));
    const texts = modules.map((path) => [withSlashes(relative(root, path)), readFileSync(path, 'utf8')] as const);
    expect(texts.filter(([, text]) => /^(before|after)(Each|All)\(/m.test(text)).map(([path]) => path)).toEqual([
      'test/setup.ts',
    ]);
  });
});
