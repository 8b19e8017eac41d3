import { digestValue } from '../../../src/base/value-digest.ts';
import { ROUTES } from '../../../src/http/routes.ts';
import { OPERATIONS } from '../../../src/http/transactions.ts';
import { Opcode, opcodeTraits } from '../../../src/memcached/binary-packets.ts';
import { Command } from '../../../src/requests/commands.ts';
import { arithmetic, numbers, packet } from '../../support/binary-packets.ts';

/** Requests for every row of the command table, every binary opcode and every HTTP operation. */

export const ITEM_BYTES_MAX = 1024;
const TOO_LARGE = 'x'.repeat(ITEM_BYTES_MAX);

/** What a request is aimed at. */
export interface Target {
  readonly prefix: string;
  readonly key: string;
  /** The CAS value that the item has, if it exists. */
  readonly cas: number | bigint;
}

/** A key that the user may always write, for requests that mix it with the target. */
const OWN = 'shop:own';

const base64 = (text: string) => Buffer.from(text).toString('base64');
const inTransaction = (command: string) => `begin\r\nset ${OWN} 0 0 1\r\n1\r\n${command}\r\ncommit`;
/** A write by itself, in a session, in a transaction, and without a reply. */
const classicWrite = (line: string, value?: string) => {
  const block = value === undefined ? '' : `\r\n${value}`;
  return [line + block, `session\r\n1 ${line}${block}`, inTransaction(line + block), `${line} noreply${block}`];
};
const storage = (verb: string, fields: string) => classicWrite(`${verb} ${fields}`, '7');
const multiGet = (verb: string, key: string) =>
  [key, `${OWN}  ${key}`, `${key} ${OWN}`].map((keys) => `${verb} ${keys}`);
const meta = (verb: string, key: string, flags: string, block = '') => [
  `${verb} ${key} ${flags}${block}`,
  `${verb} ${base64(key)} ${flags} b${block}`,
];

/**
 * The text requests that lead to each command, without their last line ending. The type makes the compiler ask for the
 * requests of a new command.
 */
export const TEXT_REQUESTS: Readonly<Record<keyof typeof Command, (target: Target) => readonly string[]>> = {
  reply: () => ['version', 'help', 'verbosity 1', 'lru_crawler crawl all', 'stats cachedump 2 0', 'nonsense'],
  set: ({ key }) => storage('set', `${key} 0 0 1`),
  add: ({ key }) => storage('add', `${key} 0 0 1`),
  replace: ({ key }) => storage('replace', `${key} 0 0 1`),
  append: ({ key }) => storage('append', `${key} 0 0 1`),
  prepend: ({ key }) => storage('prepend', `${key} 0 0 1`),
  cas: ({ key, cas }) => storage('cas', `${key} 0 0 1 ${cas}`),
  put: ({ key }) => storage('set', `${key} 0 0 1 keepold`),
  putKeepTtl: ({ key }) => storage('set', `${key} 0 0 1 keepttl`),
  casKeepTtl: ({ key, cas }) => storage('cas', `${key} 0 0 1 ${cas} keepttl`),
  setTooLarge: ({ key }) => classicWrite(`set ${key} 0 0 ${TOO_LARGE.length}`, TOO_LARGE),
  delete: ({ key }) => classicWrite(`delete ${key}`),
  incr: ({ key }) => classicWrite(`incr ${key} 1`),
  decr: ({ key }) => classicWrite(`decr ${key} 1`),
  touch: ({ key }) => classicWrite(`touch ${key} 100`),
  gat: ({ key }) => multiGet('gat 100', key),
  gats: ({ key }) => multiGet('gats 100', key),
  flushAll: () => [...classicWrite('flush_all'), 'flush_all 1000'],
  get: ({ key }) => [...multiGet('get', key), `get ${key}\r\ndelete ${OWN}`],
  gets: ({ key }) => multiGet('gets', key),
  probe: () => ['get raftkv:probe'],
  // A read goes through the log if a write is pipelined after it.
  metaGet: ({ key }) => [...meta('mg', key, 'v c f s'), `mg ${key} q`, `mg ${key} v\r\ndelete ${OWN}`],
  metaPeek: () => [],
  metaRefresh: ({ key }) => [...meta('mg', key, 'v N100'), ...meta('mg', key, 'R100')],
  metaTouch: ({ key }) => meta('mg', key, 'v T100'),
  metaSet: ({ key, cas }) => [...meta('ms', key, '1', '\r\n7'), `ms ${key} 1 C${cas} I\r\n7`, `ms ${key} 1 MA q\r\n7`],
  metaSetTooLarge: ({ key }) => meta('ms', key, `${TOO_LARGE.length}`, `\r\n${TOO_LARGE}`),
  metaDelete: ({ key }) => [...meta('md', key, 'q'), ...meta('md', key, 'I T100'), `md ${key} x`],
  metaArithmetic: ({ key }) => [...meta('ma', key, 'v'), ...meta('ma', key, 'N100 J5')],
  metaDebug: ({ key }) => [`me ${key}`, `me ${base64(key)} b`],
  list: ({ prefix, key }) =>
    listings('list', prefix, key).concat(`list shop: v A${OWN}`, 'list shop: v Aa', `list * v K${OWN} K${key}`),
  follow: ({ prefix, key }) =>
    listings('follow', prefix, key).concat(`follow ${prefix} v P01234567-1`, `follow ${prefix} v I1`),
  current: () => ['follow shop: v\r\nmn'],
  unfollow: () => ['unfollow 1'],
  listKeys: () => ['lru_crawler metadump all'],
  listMetaGets: () => ['lru_crawler mgdump hash'],
  listSizes: () => ['stats cachedump 1 0'],
  watch: () => ['watch', 'watch mutations', 'watch deletions'],
  stats: () => ['', ' settings', ' items', ' slabs', ' sizes', ' raftkv', ' detail'].map((topic) => `stats${topic}`),
  statsOfOthers: () => ['stats conns', 'stats detail dump', 'stats  detail  dump  again'],
  statsControl: () => ['stats reset', 'stats detail on', 'stats detail off'],
  session: () => ['session', 'session\r\nsession end'],
  begin: () => ['begin'],
  check: ({ key, cas }) => [`check ${key} 0`, `check ${key} ${cas}`].map(inTransaction),
  sumUp: ({ key }) => classicWrite(`sumup ${key} 1 0`),
  sumDown: ({ key }) => classicWrite(`sumdown ${key} 1 0`),
  boundedSumUp: ({ key }) => classicWrite(`sumup ${key} 1 0 99`),
  boundedSumDown: ({ key }) => classicWrite(`sumdown ${key} 1 0 0`),
  guard: ({ key }) =>
    [key, `${key} 0 ${digestValue(Buffer.from('7'))}`].map((fields) => `begin\r\nguard ${fields}\r\ncommit`),
  commit: () => ['begin\r\ncommit'],
  abort: ({ key }) => [`begin\r\ndelete ${key}\r\nabort`],
  noop: () => ['mn'],
  notice: () => ['mn notice'],
  quit: () => ['quit'],
  hangUp: () => ['GET / HTTP/1.1'],
  // Only other protocols have these.
  transact: () => [],
  lastReply: () => [],
};

/** Includes prefixes that start inside or outside the target's, and end outside of it. */
function listings(verb: string, prefix: string, key: string): string[] {
  const selections = [`${prefix} v`, `${key} v o`, `${base64(prefix)} b`, `${prefix.slice(0, -1)} v`, '*'];
  return selections.map((selection) => `${verb} ${selection}`);
}

export function binaryRequests({ key, cas }: Target): string[] {
  return Object.values(Opcode).flatMap((opcode) => {
    const { command, extrasBytes, hasKey, hasValue } = opcodeTraits(opcode);
    if (command === Command.stats) {
      return ['', 'conns', 'detail dump', 'detail off', 'reset', 'cachedump 1 0'].map((key) => packet(opcode, { key }));
    }
    if (command === Command.incr || command === Command.decr) {
      return [arithmetic(opcode, key, 1n), arithmetic(opcode, key, 1n, 5n, 100)];
    }
    const extras = command === Command.gat ? numbers(100) : '\0'.repeat(extrasBytes);
    const fields = { key: hasKey ? key : '', extras, value: hasValue ? '7' : '' };
    const variants = [fields, { ...fields, cas: BigInt(cas) }, ...(hasValue ? [{ ...fields, value: TOO_LARGE }] : [])];
    return variants.map((variant) => packet(opcode, variant));
  });
}

type OperationId = NonNullable<(typeof ROUTES)[string]['GET']>['id'];

/** Each request is its method and target, its headers, and its body. */
type HttpSample = readonly [line: string, headers?: string, body?: string];

const HTTP_REQUESTS: Readonly<Record<OperationId, (target: Target) => readonly HttpSample[]>> = {
  getItem: (target) => ['GET', 'HEAD'].flatMap((method) => itemRequests(method, target)),
  putItem: (target) => itemRequests('PUT', target, '7'),
  deleteItem: (target) => itemRequests('DELETE', target),
  listItems: ({ prefix, key }) =>
    [
      `?key=${OWN}&key=${key}`,
      `?prefix=${prefix}&separator=:`,
      `?prefix=${prefix}`,
      `?prefix=${percentEncoded(prefix)}`,
      '',
      `?from=${prefix}`,
      `?match=${prefix}*`,
      `?prefix=shop:&match=${key}`,
      `?prefix=${prefix}&match=shop:*`,
      '?prefix=shop:&match=*&from=a',
      '?prefix=shop:&from=a',
    ].flatMap((query) => [
      [`GET /items${query}`],
      [`HEAD /items${query}`],
      [`GET /items${query}`, EVENTS],
      [`GET /items${query}`, RESUMED],
    ]),
  transact: ({ key, cas }) =>
    Object.entries(OPERATIONS).flatMap(([op, { requiredFields: needs = [], keepingTtl }]) => {
      const values = { value: '7', ttl: 100, cas: `${cas}`, by: 1, keepTtl: true, flags: 1, min: 0, max: 99 };
      const fields = Object.fromEntries(needs.map((name) => [name, values[name]]));
      return [{ key }, { keyBase64: base64(key) }, ...(keepingTtl ? [{ key, keepTtl: true }] : [])].map(
        (name): HttpSample => {
          const operations = [
            { op: 'set', key: OWN, value: '1' },
            { op, ...name, ...fields },
          ];
          return ['POST /transactions', '', JSON.stringify({ operations })];
        },
      );
    }),
  listLocks: ({ prefix }) => [[`GET /locks?prefix=${prefix}`], ['GET /locks'], ['GET /locks?prefix=shop:&from=a']],
  getDataPage: () => [['GET /data']],
  whoami: () => [['GET /whoami']],
  describe: () => [['HEAD /openapi.json'], ['OPTIONS /items']],
};

const EVENTS = 'accept: text/event-stream\r\n';
const RESUMED = `${EVENTS}last-event-id: 01234567-1\r\n`;

export function percentEncoded(text: string): string {
  return Buffer.from(text).toString('hex').replace(/../g, '%$&');
}

function itemRequests(method: string, { key, cas }: Target, body = ''): HttpSample[] {
  const conditions = ['', 'if-match: *\r\n', `if-match: "${cas}"\r\n`, 'if-none-match: *\r\n'];
  return [
    ...conditions.map((headers): HttpSample => [`${method} /items/${key}`, headers, body]),
    [`${method} /items/${percentEncoded(key)}`, '', body],
    [`${method} http://localhost/items/${key}`, '', body],
  ];
}

export function httpRequests(target: Target, authorization: string): string[] {
  const operations = Object.values(ROUTES).flatMap((route) => Object.values(route));
  return operations.flatMap(({ id }) =>
    HTTP_REQUESTS[id](target).map(([line, headers = '', body = '']) => {
      const fields = `host: localhost\r\nauthorization: ${authorization}\r\n${headers}content-length: ${body.length}`;
      return `${line} HTTP/1.1\r\n${fields}\r\n\r\n${body}`;
    }),
  );
}
