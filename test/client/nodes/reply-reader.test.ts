import { describe, expect, it } from 'vitest';
import { createReplyReader, type Reply } from '../../../src/client/nodes/reply-reader.ts';

const plain = ({ line, values }: Reply) => [line, ...[...values].map(([key, value]) => `${key}=${value}`)];

describe('the reply reader', () => {
  const stream = Buffer.from(
    'STORED\r\nVALUE a 0 5\r\nab\r\nc\r\nVALUE é 7 0\r\n\r\nEND\r\nEND\r\nVA 3 f0\r\nEND\r\nEN\r\nSERVER_ERROR no quorum\r\n',
  );
  const replies = [
    ['STORED'],
    ['END', 'a=ab\r\nc', 'é='],
    ['END'],
    ['VA 3 f0', '=END'],
    ['EN'],
    ['SERVER_ERROR no quorum'],
  ];

  it('finds the same replies however the stream is split', () => {
    for (let size = 1; size <= stream.length; size++) {
      const read = createReplyReader();
      const found: Reply[] = [];
      for (let i = 0; i < stream.length; i += size) found.push(...read(stream.subarray(i, i + size)));
      expect(found.map(plain), `chunks of ${size} bytes`).toEqual(replies);
    }
  });

  it('rejects input that is not a reply', () => {
    expect(() => createReplyReader()(Buffer.from('VALUE a 0 many\r\n'))).toThrow('without a length');
    expect(() => createReplyReader()(Buffer.alloc(5000, 'x'))).toThrow('too long');
  });
});
