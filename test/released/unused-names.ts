import { readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

/** Returns the package's exports, and their members, that the program does not mention. */
export function unusedNames(types: string, program: string): string[] {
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
