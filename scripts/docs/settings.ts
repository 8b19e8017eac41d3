import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { code, table } from './markdown.ts';

/**
 * Generates the tables of docs/reference/configuration.md from cluster.schema.json, which
 * schemas.ts in turn generates from src/config/schema.ts.
 */

/** The subset of JSON Schema that the tables use. */
interface Field {
  readonly description?: string;
  readonly default?: unknown;
  readonly minimum?: number;
  readonly maximum?: number;
  readonly multipleOf?: number;
  readonly enum?: readonly string[];
  readonly items?: Field;
  readonly properties?: Readonly<Record<string, Field>>;
  readonly required?: readonly string[];
}

const HEADER = ['Setting', 'Default', 'Allowed values', 'Description'];
const BYTE_UNITS = [
  ['GiB', 1024 ** 3],
  ['MiB', 1024 ** 2],
  ['KiB', 1024],
] as const;

export function settingsSections(): Record<string, string> {
  const schema: Field = JSON.parse(readFileSync(resolve(import.meta.dirname, '../../cluster.schema.json'), 'utf8'));
  const { $schema, ...properties } = schema.properties ?? {};
  return { settings: tablesOf({ ...schema, properties }, '').join('\n\n') };
}

/** Returns a table of an object's fields, followed by a heading and a table for each nested object. */
function tablesOf({ properties = {}, required = [] }: Field, prefix: string): string[] {
  const fields = Object.entries(properties);
  const rows = fields.map(([name, field]) => [
    code(prefix + name),
    required.includes(name) ? 'required' : describeDefault(name, field),
    describeValues(name, field),
    field.description ?? '',
  ]);
  const nested = fields.flatMap(([name, field]) => {
    const object = nestedObject(field);
    if (object === undefined) return [];
    return [`### ${prefix}${name}`, ...tablesOf(object, `${prefix}${name}${object === field ? '' : '[]'}.`)];
  });
  return [table(HEADER, rows), ...nested];
}

function nestedObject(field: Field): Field | undefined {
  return [field, field.items].find((candidate) => candidate?.properties !== undefined);
}

function describeDefault(name: string, { default: value }: Field): string {
  if (value === undefined || typeof value === 'object') return '';
  const literal = code(String(value));
  return typeof value === 'number' && name.includes('Bytes') ? `${literal} (${formatNumber(name, value)})` : literal;
}

function describeValues(name: string, field: Field): string {
  const { minimum, maximum, multipleOf } = field;
  if (nestedObject(field) !== undefined) return `[See below](#${name.toLowerCase()})`;
  if (field.enum !== undefined) return field.enum.map(code).join(', ');
  if (minimum === undefined || maximum === undefined) return '';
  const steps = multipleOf === undefined ? '' : `, in steps of ${formatNumber(name, multipleOf)}`;
  return `${formatNumber(name, minimum)} to ${formatNumber(name, maximum)}${steps}`;
}

/** Formats byte counts in the largest unit that divides them. */
function formatNumber(name: string, value: number): string {
  const unit = name.includes('Bytes') ? BYTE_UNITS.find(([, bytes]) => value > 0 && value % bytes === 0) : undefined;
  return unit === undefined ? value.toLocaleString('en-US') : `${value / unit[1]} ${unit[0]}`;
}
