import { type Facts, rangeFact } from './names.ts';

/** The subset of JSON Schema that cluster.schema.json and permissions.schema.json use. */
export interface Schema {
  readonly type?: string;
  readonly default?: unknown;
  readonly enum?: readonly string[];
  readonly minimum?: number;
  readonly maximum?: number;
  readonly minItems?: number;
  readonly maxItems?: number;
  readonly multipleOf?: number;
  readonly items?: Schema;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly additionalProperties?: Schema | boolean;
  readonly required?: readonly string[];
}

/** An environment variable that overrides a field. */
interface Variable {
  readonly name: string;
  readonly path: readonly string[];
}

/** Returns the fields of a configuration file, such as `limits.itemBytesMax`. */
export function namesOfSettings(schema: Schema, variables: readonly Variable[]): Facts {
  const variableOf = (field: string) => variables.filter(({ path }) => path.join('.') === field);
  return Object.fromEntries(
    partsOf(schema, '').map(([field, part]) => [
      field === '' ? 'the file' : field,
      [...factsOf(part), ...variableOf(field).map(({ name }) => `from ${name}`)],
    ]),
  );
}

function partsOf(schema: Schema, path: string): [field: string, part: Schema][] {
  const { items, properties = {}, additionalProperties } = schema;
  const prefix = path === '' ? '' : `${path}.`;
  return [
    [path, schema],
    ...(items === undefined ? [] : partsOf(items, `${path}[]`)),
    ...(typeof additionalProperties === 'object' ? partsOf(additionalProperties, `${prefix}*`) : []),
    ...Object.entries(properties).flatMap(([name, part]) => partsOf(part, prefix + name)),
  ];
}

function factsOf(schema: Schema): string[] {
  const { type = 'anything', enum: choices = [], required = [], multipleOf, default: byDefault } = schema;
  const { minimum = schema.minItems, maximum = schema.maxItems } = schema;
  const isValue = ['string', 'number', 'boolean'].includes(typeof byDefault);
  return [
    type,
    ...(minimum === undefined || maximum === undefined ? [] : [rangeFact(minimum, maximum)]),
    ...(multipleOf === undefined ? [] : [`in steps of ${multipleOf}`]),
    ...(isValue ? [`by default ${byDefault}`] : []),
    ...choices.map((choice) => `takes ${choice}`),
    ...required.map((name) => `needs ${name}`),
  ];
}
