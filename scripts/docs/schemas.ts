import { readFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { z } from 'zod';
import { configSchema } from '../../src/config/schema.ts';

/** Derives the JSON schemas and the type `ClusterConfig` from the schemas that validate the files. */

const root = resolve(import.meta.dirname, '../..');

/** The comment above each field in the source of the schema. */
function fieldComments(file: string): Map<string, string> {
  const source = readFileSync(join(root, file), 'utf8');
  const unwrapped = source.replaceAll('\n     * ', ' ').replaceAll('\n     */', ' */');
  const comments = unwrapped.matchAll(/^ {4}\/\*\* (.+) \*\/\n {4}(\w+): /gm);
  return new Map([...comments].map(([, comment = '', field = '']) => [field, comment]));
}

/** A schema for editors, with a description of every field. By default, that of cluster.json. */
export function jsonSchema(source: z.core.$ZodType = configSchema, file = 'src/config/schema.ts'): object {
  const comments = fieldComments(file);
  const schema = z.toJSONSchema(source, {
    target: 'draft-7',
    io: 'input',
    override({ jsonSchema: part, path }) {
      if (part.multipleOf === 1) delete part.multipleOf;
      const field = path.at(-1);
      if (path.at(-2) !== 'properties') return;
      const comment = comments.get(String(field));
      if (comment === undefined) throw new Error(`${field} has no comment in ${file}`);
      part.description = comment;
    },
  });
  return { ...schema, properties: { $schema: { type: 'string' }, ...schema.properties } };
}

/** The subset of JSON Schema that `configSchema` uses. */
interface Part {
  readonly type?: string;
  readonly description?: string;
  readonly default?: unknown;
  readonly enum?: readonly string[];
  readonly items?: Part;
  readonly properties?: Readonly<Record<string, Part>>;
  readonly required?: readonly string[];
}

const COLUMNS = 120;

function commentLines(text: string, indent: number): string[] {
  if (indent + `/** ${text} */`.length <= COLUMNS) return [`/** ${text} */`];
  const lines = text.match(new RegExp(`\\S.{0,${COLUMNS - indent - 4}}(?= |$)`, 'g')) ?? [];
  return ['/**', ...lines.map((line) => ` * ${line}`), ' */'];
}

/** Renders a schema node as a TypeScript type. */
function typeOf(part: Part, indent: string): string {
  if (part.enum !== undefined) return part.enum.map((value) => `'${value}'`).join(' | ');
  if (part.items !== undefined) return `readonly ${typeOf(part.items, indent)}[]`;
  if (part.properties === undefined) return part.type === 'integer' ? 'number' : String(part.type);
  const fields = Object.entries(part.properties).flatMap(([name, field]) => {
    const isValue = ['string', 'number', 'boolean'].includes(typeof field.default);
    const comment = `${field.description}${isValue ? ` Default: ${field.default}.` : ''}`;
    const mark = part.required?.includes(name) ? '' : '?';
    return [...commentLines(comment, indent.length + 2), `readonly ${name}${mark}: ${typeOf(field, `${indent}  `)};`];
  });
  return `{\n${fields.map((line) => `${indent}  ${line}\n`).join('')}${indent}}`;
}

/** Renders the schema as a TypeScript interface, so that applications do not need zod for it. */
export function renderConfigType(): string {
  const { $schema, ...properties } = (jsonSchema() as Part).properties ?? {};
  const head = `/**
 * The content of cluster.json, as an object. Relative paths in the object are resolved against the working directory.
 * Generated from \`schema.ts\`: after a change there, run \`npm run docs\`.
 */
export interface ClusterConfig `;
  return `${head}${typeOf({ ...jsonSchema(), properties }, '')}\n`;
}
