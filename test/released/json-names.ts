import type { Facts } from './names.ts';

/**
 * Returns the fields of a JSON value, such as `nodes[].replica.role`, with their types. Multiple values of one field,
 * as in a list of nodes, are merged.
 */
export function namesInJson(value: unknown): Facts {
  const found = new Map<string, Field>();
  collect(value, '', found);
  const facts = ({ types, words }: Field) => [[...types].sort().join(' or '), ...[...words].sort()];
  // Sorted, so that the order does not depend on which list element has a field.
  const sorted = [...found].sort(([one], [other]) => (one < other ? -1 : 1));
  return Object.fromEntries(sorted.map(([path, field]) => [path, facts(field)]));
}

interface Field {
  readonly types: Set<string>;
  /** The values that applications compare the field with. */
  readonly words: Set<string>;
}

/** A digest or id that happens to have no digit would look like a word. */
const DIGEST = /^[a-f]{8,}$/;

function collect(value: unknown, path: string, found: Map<string, Field>): void {
  const field = found.get(path) ?? { types: new Set(), words: new Set() };
  field.types.add(value === null ? 'null' : Array.isArray(value) ? 'list' : typeof value);
  if (typeof value === 'string' && !DIGEST.test(value))
    for (const word of wordsIn(value)) field.words.add(`says ${word}`);
  if (path !== '') found.set(path, field);
  if (typeof value !== 'object' || value === null) return;
  const prefix = path === '' || Array.isArray(value) ? path : `${path}.`;
  for (const [name, part] of Object.entries(value)) {
    collect(part, Array.isArray(value) ? `${path}[]` : `${prefix}${name}`, found);
  }
}

/** A string is an enum value (`leader`), a code (`NOT_LEADER`), or a human-readable sentence that may end in a code. */
export function wordsIn(text: string): string[] {
  const [word] = /^(?:[a-z]+(?:[A-Z_][a-z]+)*|[A-Z]+(?:_[A-Z]+)+)$/.exec(text) ?? [];
  const [, code] = /\(([A-Z]+(?:_[A-Z]+)+)\)$/.exec(text) ?? [];
  return [word, code].filter((found) => found !== undefined);
}
