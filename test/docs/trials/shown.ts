/** The code that the guides offer for copying, taken from their text. */
import { randomUUID } from 'node:crypto';
import { expect } from 'vitest';
import * as library from '../../../src/library/main.ts';
import { blocksOf, evaluate, functionsIn, textOf } from './guide-code.ts';

const { hold, keyPart, lead, parseJson, RaftkvError, stringifyJson } = library;

const GUIDES = ['transactions', 'counters', 'sessions', 'caching-and-rate-limiting', 'configuration-and-discovery'];

export const SHOWN_FUNCTIONS = functionsIn(GUIDES.map((guide) => textOf(`docs/guides/${guide}.md`)).join('\n'));

/** The functions, by name. Only those that get all their state through parameters can be called. */
export const recipes = await evaluate(
  [...SHOWN_FUNCTIONS.values()].join('\n'),
  { keyPart, parseJson, RaftkvError, randomUUID, stringifyJson },
  `{ ${[...SHOWN_FUNCTIONS.keys()].join()} }`,
);

/** Runs the statements of a guide that match `pattern`, and resolves to the expression `result`. */
function runStatements(guide: string, pattern: RegExp, scope: object, result?: string) {
  const [code] = pattern.exec(blocksOf(guide, pattern).join('')) ?? expect.unreachable(`${guide} has no ${pattern}`);
  return evaluate(code, { hold, keyPart, lead, ...scope }, result);
}

type Store = Partial<library.RaftkvClient>;

export const runScheduler = (store: Store, runNextJob: unknown, signal: AbortSignal): Promise<void> =>
  runStatements('locks', /^await lead\([\s\S]*/m, { store, runNextJob, signal });

export const registerService = (store: Store, name: unknown, address: unknown): Promise<{ release(): Promise<void> }> =>
  runStatements('configuration-and-discovery', /^const registration = .*/m, { store, name, address }, 'registration');

export const findServices = (store: Store, name: unknown): Promise<() => string[]> =>
  runStatements('configuration-and-discovery', /^const instances = .*\n.*/m, { store, name }, 'getAddresses');

/** Follows the key `config:limits`. */
export const followLimits = (store: Store, log: (value: unknown) => unknown, signal?: AbortSignal): Promise<void> =>
  runStatements('configuration-and-discovery', /^const limits = [\s\S]*/m, { store, signal, console: { log } });

/** `price` is that of the key `price:tea`. */
export const openNearCache = (store: Store): Promise<{ prices: library.Subscription; price: string | null }> =>
  runStatements('caching-and-rate-limiting', /^const prices = [\s\S]*/m, { store }, '{ prices, price }');
