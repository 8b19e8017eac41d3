import { describe, expect, it } from 'vitest';
import { OPERATIONS, readTransaction } from '../../src/http/transactions.ts';

const ITEM_BYTES_MAX = 16 * 1024 * 1024;

/** Returns the number of operations, or the error. */
function read(operation: string, encoding: BufferEncoding = 'utf8'): number | string {
  const body = Buffer.from(`{"operations":[${operation}]}`, encoding);
  const transaction = readTransaction(body, ITEM_BYTES_MAX, 0);
  return typeof transaction === 'string' ? transaction : transaction.commands.length;
}

describe('the body of a transaction', () => {
  it('is rejected if a field has the wrong type', () => {
    const nested = `${'['.repeat(7000)}${']'.repeat(7000)}`;
    for (const value of ['{"toString":1}', '{}', nested, 'true', 'false', '1.5', 'null', '""', '[1]', '-1']) {
      expect(read(`{"op":${value},"key":"a"}`)).toMatch(/^operation 1: op must be/);
      expect(read(`{"op":"incr","key":"a","by":${value}}`)).toMatch(/^operation 1: by must be/);
      expect(read(`{"op":"check","key":"a","cas":${value}}`)).toMatch(/^operation 1: cas must be/);
      expect(read(`{"op":"touch","key":"a","ttl":${value}}`)).toMatch(/^operation 1: ttl must be/);
    }
  });

  it.each(Object.entries(OPERATIONS))('is rejected if any field of %s is null', (op, traits) => {
    const { requiredFields = [], optionalFields = [] } = traits;
    const valid = { op, key: 'a', ...Object.fromEntries(requiredFields.map((name) => [name, '1'])) };
    expect(read(JSON.stringify(valid))).toBe(1);
    for (const name of [...Object.keys(valid), ...optionalFields, 'keyBase64', 'valueBase64'])
      expect(read(JSON.stringify({ ...valid, [name]: null })), name).toMatch(/^operation 1: /);
  });

  it('is rejected if a key or value has half of a surrogate pair, which UTF-8 cannot represent', () => {
    expect(read('{"op":"set","key":"a\\udcff","value":"1"}')).toMatch(/^operation 1: key is not valid Unicode/);
    expect(read('{"op":"set","key":"a","value":"\\ud83d"}')).toMatch(/^operation 1: value is not valid Unicode/);
    expect(read('{"op":"set","key":"\\ud83d\\ude42","value":"\\ud83d\\ude42\\ufffd"}')).toBe(1);
  });

  it('is rejected if it has an unknown field', () => {
    expect(read('{"op":"incr","key":"a","value":"1"}')).toBe('operation 1: "value" is not a field of this operation');
    expect(read('{"op":"incr","key":"a","byBase64":5}')).toBe(
      'operation 1: "byBase64" is not a field of this operation',
    );
    expect(read('{"op":"set","keyBase64":"YQ==","valueBase64":"YQ==","ttlBase64":60}')).toMatch(
      /^operation 1: "ttlBase64"/,
    );
  });

  it('may have values of many MiB in base64', () => {
    const set = (value: string) => read(`{"op":"set","key":"a","valueBase64":"${value}"}`);
    for (const value of ['', 'QQ==', 'QUI=', 'QUJD'.repeat(2 * 1024 * 1024)]) expect(set(value)).toBe(1);
    for (const value of ['*', 'A', '====', 'A===', 'A=AA'])
      expect(set(value)).toMatch(/valueBase64 \(a base64 string\) is required$/);
  });

  it('is rejected if JSON parsing would alter a number or a string', () => {
    expect(read('{"op":"incr","key":"a","by":9007199254740993}')).toMatch(/send large values as strings$/);
    expect(read('{"op":"incr","key":"a","by":"9007199254740993"}')).toBe(1);
    expect(read('{"op":"delete","key":"\xe9"}', 'latin1')).toBe('the body is not valid UTF-8');
    expect(read('{"op":"delete","key":"\xe9"}')).toBe(1);
  });
});
