import { readdirSync, readFileSync, statSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import { describe, expect, it } from 'vitest';

/**
 * The architecture, enforced: which room stands on which floor, and what floor 0 may not touch. A file imports from
 * its own folder and from lower floors only (docs/architecture.md). Files do not import each other in a circle, and
 * neither do the rooms of one folder, so that both can be read from the bottom up.
 */
const FLOORS: Record<string, number> = {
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
  server: 5,
  config: 5,
  offline: 5,
  node: 6,
  page: 6,
  cli: 7,
  library: 7,
};

/** Above floor 0, but as pure. */
const PURE_ROOMS = ['requests', 'memcached', 'placement', 'scenario', 'http'];
/** Pure rooms may import nothing of Node's but these, which neither do I/O nor read a clock. */
const PURE_NODE_MODULES = ['node:buffer', 'node:zlib'];
const IMPURE = /\b(Date\.|new Date|performance\.|setTimeout|setInterval|setImmediate|Math\.random|process\.|console\.)/;
/**
 * Above floor 0 time comes from `Clock`, so that the simulator can own
 * it. The real clock and the entry points are exempt.
 */
const HIDDEN_TIME = /\b(Date\.now|performance\.now|setTimeout|setInterval|setImmediate|Math\.random)\b/;
const SIMULATED_ROOMS = ['storage', 'transport', 'replica', 'server', 'offline'];
/** What only commands run, on the files of a stopped node. */
const NOT_SIMULATED = ['offline/directory.ts'];
/** The disk itself, and the lock, which is about processes and so is not part of the simulator. */
const MAY_USE_FILES = ['storage/disk/disk.ts', 'storage/lock/system.ts'];

/** What the process of a node loads. */
const NODE_ENTRIES = ['cli/node-program.ts'];
/**
 * Each further one would delay every start of a node. Import it where
 * it is needed, or say here why a node always needs it: commander reads the options of every command.
 */
const NODE_PACKAGES = ['commander', 'pino', 'zod/mini'];
/** `import` of these takes much longer than `process.getBuiltinModule`, see server/admin/admin-port.ts. */
const SLOW_IMPORTS = ['node:http'];

/** As the formatter keeps for code. It leaves comments alone. */
const COMMENT_COLUMNS_MAX = 120;

const root = resolve(import.meta.dirname, '..');
const src = join(root, 'src');

interface SourceFile {
  /** From `src`, as in `kv/items/store.ts`. */
  readonly name: string;
  readonly text: string;
  readonly code: string;
  /** As they stand in the file. */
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

/** What is loaded together with a file: neither types nor what the file imports only when it needs it. */
function loadedWith({ name, code }: SourceFile): string[] {
  const statements = /(?:^|\n)(?:import|export)\s(?!type\s)(?:[^;'"]*?\sfrom\s)?\s*'([^']+)'/g;
  const loaded = [...code.matchAll(statements)].map((match) => match[1] ?? '');
  return loaded.map((to) => (to.startsWith('.') ? relative(src, resolve(src, dirname(name), to)) : to));
}

const withoutComments = (text: string) => text.replace(/\/\*[\s\S]*?\*\//g, '').replace(/(^|\s)\/\/.*$/gm, '');

function readSource(path: string): SourceFile {
  const text = readFileSync(path, 'utf8');
  const code = withoutComments(text);
  const imports = importsOf(code);
  const uses = imports.filter((s) => s.startsWith('.')).map((s) => relative(src, resolve(dirname(path), s)));
  return { name: relative(src, path), text, code, imports, uses };
}

const files = filesUnder(src)
  .filter((path) => path.endsWith('.ts'))
  .map(readSource);

/** The top folder of a file, which has a floor. */
const topOf = (name: string) => name.split('/')[0] ?? '';

/** Who reaches whom and is reached by them, over any number of steps: sets of at least two. */
function circlesOf(uses: ReadonlyMap<string, Iterable<string>>): string[][] {
  const reach = new Map([...uses.keys()].map((from) => [from, reachedFrom(from, uses)]));
  const circles = [...reach].map(([from, reached]) => [...reached].filter((to) => reach.get(to)?.has(from)).sort());
  const distinct = new Map(circles.filter((circle) => circle.length > 1).map((circle) => [circle.join(), circle]));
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

/** Which rooms of a top folder use which; the files beside the rooms count as one. */
function roomsOf(top: string): Map<string, Set<string>> {
  const rooms = new Map<string, Set<string>>();
  for (const { name, uses } of files.filter((file) => topOf(file.name) === top)) {
    const used = rooms.get(dirname(name)) ?? new Set();
    rooms.set(dirname(name), used);
    for (const target of uses)
      if (topOf(target) === top && dirname(target) !== dirname(name)) used.add(dirname(target));
  }
  return rooms;
}

describe('tidy', () => {
  for (const { name, code, imports, uses } of files) {
    const room = topOf(name);
    const floor = FLOORS[room];

    it(`${name} stands on a known floor and imports only from its own folder and lower floors`, () => {
      expect(floor, `src/${room} is on no floor`).toBeDefined();
      for (const target of uses) {
        if (topOf(target) === room) continue;
        expect(FLOORS[topOf(target)], `${name} imports ${target}`).toBeLessThan(floor ?? Number.NEGATIVE_INFINITY);
      }
    });

    it(`${name} touches nothing that its floor forbids`, () => {
      if (floor === 0 || PURE_ROOMS.includes(room)) {
        expect(code).not.toMatch(IMPURE);
        const foreign = imports.filter((s) => !s.startsWith('.') && !PURE_NODE_MODULES.includes(s));
        expect(foreign).toEqual([]);
      }
      const simulated = SIMULATED_ROOMS.includes(room) && !NOT_SIMULATED.includes(name);
      if (simulated) expect(code).not.toMatch(HIDDEN_TIME);
      if (simulated && !MAY_USE_FILES.includes(name)) {
        expect(imports.filter((s) => s.startsWith('node:fs'))).toEqual([]);
      }
    });
  }

  it('has no comment that is wider than the code', () => {
    const isWide = (line: string) => /^\s*(\/\/|\/?\*)/.test(line) && line.length > COMMENT_COLUMNS_MAX;
    expect(files.filter(({ text }) => text.split('\n').some(isWide)).map(({ name }) => name)).toEqual([]);
  });

  it('has no file that is used by a file that it uses', () => {
    expect(
      circlesOf(
        new Map([
          ['a', ['b']],
          ['b', ['c']],
          ['c', ['b']],
        ]),
      ),
    ).toEqual([['b', 'c']]);
    const circles = circlesOf(new Map(files.map(({ name, uses }) => [name, uses])));
    expect(circles.flat().sort()).toEqual([]);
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

  it('has no room that is used by a room of the same folder that it uses', () => {
    for (const top of Object.keys(FLOORS)) expect(circlesOf(roomsOf(top)), top).toEqual([]);
  });

  it('keeps the client protocols behind server/protocols/protocols.ts', () => {
    const isProtocolCode = (name: string) => /^(memcached|http|server\/protocols)\//.test(name);
    const neutral = files.filter(({ name }) => topOf(name) === 'server' && !isProtocolCode(name));
    const imports = neutral.flatMap(({ name, uses }) => uses.filter(isProtocolCode).map((used) => `${name} → ${used}`));
    expect(imports).toEqual(['server/clients/connection-host.ts → server/protocols/protocols.ts']);
    const readers = neutral.filter(({ code }) => /\.protocolData\b/.test(code)).map(({ name }) => name);
    expect(readers, 'files that touch the protocol data of a slot').toEqual(['server/clients/pipeline.ts']);
  });

  it('has a Raft core that imports in the order that its main file states', () => {
    const core = files.filter(({ name }) => topOf(name) === 'raft');
    const main = core.find(({ name }) => name === 'raft/raft.ts');
    const [, list = ''] = /each of which imports only from those above it([\s\S]*?)\*\//.exec(main?.text ?? '') ?? [];
    const order = [...list.matchAll(/[\w/-]+\.ts/g)].map(([name]) => `raft/${name}`);
    expect(order.toSorted()).toEqual(core.map(({ name }) => name).sort());
    for (const { name, uses } of core) {
      const earlier = order.slice(0, order.indexOf(name));
      const later = uses.filter((used) => topOf(used) === 'raft' && !earlier.includes(used));
      expect(later, `${name} imports files that come after it`).toEqual([]);
    }
  });

  it('has no folder that docs/architecture.md leaves out', () => {
    const lines = readFileSync(join(root, 'docs/architecture.md'), 'utf8').split('\n');
    const isDescribed = (folder: string) => {
      const [top = '', room] = folder.split('/');
      // The main file of the core describes its only room.
      if (room === undefined || top === 'raft') return lines.some((line) => line.includes(` ${top}/ `));
      return lines.some((line) => line.startsWith(`| \`${top}/\` |`) && line.includes(`\`${room}\``));
    };
    const folders = new Set(files.map(({ name }) => dirname(name)));
    expect([...folders].filter((folder) => !isDescribed(folder))).toEqual([]);
  });

  // Test files share their workers, which load a module once: such a hook
  // would run for the first file only. The setup file is run for each.
  it('has no module for tests that registers hooks when it is loaded', () => {
    const modules = filesUnder(join(root, 'test')).filter((path) => path.endsWith('.ts') && !path.endsWith('.test.ts'));
    const texts = modules.map((path) => [relative(root, path), readFileSync(path, 'utf8')] as const);
    expect(texts.filter(([, text]) => /^(before|after)(Each|All)\(/m.test(text)).map(([path]) => path)).toEqual([
      'test/setup.ts',
    ]);
  });
});
