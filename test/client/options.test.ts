import { inspect } from 'node:util';
import { describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/main.ts';
import { parseUrl } from '../../src/client/options.ts';
import { counter } from '../../src/coordination/main.ts';
import { createCredentials } from '../../src/server/access/credentials.ts';
import { serveStore } from '../support/client-port.ts';

describe('a connection URL', () => {
  it.each([
    ['raftkv://a', { nodes: ['a'] }],
    ['RAFTKV://a:1,[::1]:2,b/\n', { nodes: ['a:1', '[::1]:2', 'b'] }],
    ['raftkvs://a', { nodes: ['a'], tls: {} }],
    ['raftkv://ada@a:1', { nodes: ['a:1'], user: 'ada' }],
    ['raftkv://a%3Ada:p%25%20w@a,b', { nodes: ['a', 'b'], user: 'a:da', password: 'p% w' }],
    ['raftkv://ada:p@s:s/w,o?r#d@a:1', { nodes: ['a:1'], user: 'ada', password: 'p@s:s/w,o?r#d' }],
  ])('is parsed: %j', (url, options) => {
    expect(parseUrl(url)).toEqual(options);
  });

  it('is combined with options, which take precedence', () => {
    const options = { password: 'new', tls: { servername: 'x' }, keyPrefix: 'app:' };
    expect(parseUrl('raftkvs://ada:old@a', options)).toEqual({ nodes: ['a'], user: 'ada', ...options });
  });

  it('logs in', async () => {
    const credentials = createCredentials([{ user: 'ada', password: 'love@lace' }]);
    const { port } = await serveStore({}, undefined, { credentials });
    const store = connect(`raftkv://ada:love%40lace@127.0.0.1:${port}`);
    onTestFinished(() => store.close());
    expect(await store.incr('n')).toBe(1n);
  });
});

describe('an invalid argument of connect', () => {
  it.each<unknown[]>([
    ['redis://ada:73519@a'],
    ['raftkv://ada:73519'],
    ['raftkv://ada:73519@'],
    ['raftkv://ada:73519@a,'],
    ['raftkv://ada:73519@a:0'],
    ['raftkv://ada:73519@a/0'],
    ['raftkv://a?password=73519'],
    ['raftkv://ada:73519%@a'],
    ['raftkv://a', '73519'],
    ['raftkv://a', { password: 73519 }],
    ['raftkv://ada:73519@a', { nodes: ['b'] }],
    [['raftkv://ada:73519@a']],
    [{ nodes: 'raftkv://ada:73519@a' }],
    [{ nodes: ['raftkv://ada:73519@a'] }],
    [{ nodes: ['raftkv://ada:73519'] }],
    [{ nodes: ['ada:73519@a'] }],
    [{ nodes: [{ host: 'a', password: '73519' }] }],
    [{ nodes: ['a'], tls: '73519' }],
  ])('is rejected without showing the password: %j', async (...args) => {
    const error = await (async () => Reflect.apply(connect, undefined, args))().catch((thrown: unknown) => thrown);
    expect(error).toMatchObject({ code: 'CONFIG_INVALID' });
    expect(inspect(error)).not.toContain('73519');
  });

  it('is not shown when it is passed in place of a client', () => {
    expect(() => counter('raftkv://ada:73519@a' as never, 'n')).toThrow(/not a string$/);
  });
});
