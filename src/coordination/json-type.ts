type JsonValue = string | number | boolean | null | readonly JsonValue[] | { readonly [name: string]: JsonValue };

/** What JSON leaves out of an object, and writes as `null` in an array. */
// biome-ignore lint/suspicious/noConfusingVoidType: the result of a function that returns nothing
type Omitted = undefined | void | symbol | ((...args: never) => unknown);

type ElementOf<Value> = Value extends Omitted ? null : AsJson<Value>;

/**
 * What a value becomes when it is stored as JSON and read back: a `Date` becomes text, a small `bigint` becomes a
 * number, and methods are dropped.
 */
export type AsJson<Value> = unknown extends Value
  ? Value
  : Value extends JsonValue
    ? Value
    : Value extends { toJSON(...args: never): infer Converted }
      ? AsJson<Converted>
      : Value extends bigint
        ? number | bigint
        : Value extends Omitted
          ? undefined
          : Value extends ReadonlyMap<unknown, unknown> | ReadonlySet<unknown> | RegExp | Promise<unknown> | ArrayBuffer
            ? Record<never, never>
            : Value extends ArrayBufferView
              ? Record<string, number | bigint>
              : Value extends readonly unknown[]
                ? { [Index in keyof Value]: ElementOf<Value[Index]> }
                : {
                    [Name in keyof Value as Name extends symbol
                      ? never
                      : Value[Name] extends (...args: never) => unknown
                        ? never
                        : Name]: AsJson<Value[Name]>;
                  };
