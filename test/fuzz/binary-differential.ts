import { afterAll, describe, expect, it } from 'vitest';
import { Opcode } from '../../src/memcached/binary-packets.ts';
import { numbers, type PacketFields, packet, type Response, responsesOf } from '../support/binary-packets.ts';
import { serveStore } from '../support/client-port.ts';
import { seededRandom } from '../support/random.ts';
import { connectText, type TextClient } from '../support/text-client.ts';
import { installedMemcached, type RunningMemcached, startMemcached } from './memcached.ts';

const REQUESTS = 1000;

/** Intentional differences from memcached 1.6.18, which the generated requests avoid. */
const AVOIDED: readonly string[] = [
  'Verbosity: memcached does not know it, although its documentation has it',
  'an unknown opcode with a key: memcached skips the key twice, and so a part of the next request',
  'values that are too large, and numbers on long or blank values: as in the text protocol',
  'times close enough to pass while the streams run',
];

interface Request extends PacketFields {
  readonly opcode: number;
  /** Whether the request carries the CAS value that this server returned for the key, or one that no item has. */
  readonly condition: 'none' | 'met' | 'unmet';
}

const NO_ITEM_HAS = 2n ** 63n;
const KEYS = ['a', 'b', 'key with spaces\r\n', '\0', 'k'.repeat(250)];
const NUMBER_KEYS = ['n', 'm'];
const VALUES = ['', 'v', 'value', '\r\n', '\0\xff\x80\x81', 'x'.repeat(3000)];
const NUMBERS = ['0', '7', '10', '99', '9007199254740993', ' 5', '5 ', 'x'];
const DELTAS = [0n, 1n, 5n, 100n, 2n ** 53n + 1n];
const EXPTIMES = [0, 0, 0, 1000, 2_592_000, 0x7fff_ffff];

class BinaryGenerator {
  readonly #random: () => number;

  constructor(random: () => number) {
    this.#random = random;
  }

  #one<T>(from: readonly T[]): T {
    return from[Math.floor(this.#random() * from.length)] as T;
  }

  request(): Request {
    const chance = this.#random();
    const condition = chance < 0.8 ? 'none' : chance < 0.95 ? 'met' : 'unmet';
    return { condition, ...this.#fields() };
  }

  #fields(): PacketFields & { readonly opcode: number } {
    const isNumber = this.#random() < 0.4;
    const key = this.#one(isNumber ? NUMBER_KEYS : KEYS);
    const value = this.#one(isNumber ? NUMBERS : VALUES);
    const exptime = this.#one(EXPTIMES);
    const choice = this.#random();
    if (choice < 0.25) {
      const { set, setQ, add, addQ, replace, replaceQ } = Opcode;
      const opcode = this.#one([set, set, setQ, add, addQ, replace, replaceQ]);
      return { opcode, key, value, extras: numbers(this.#one([0, 5, 0xffff_ffff]), exptime) };
    }
    if (choice < 0.5) {
      const { get, getQ, getK, getKQ } = Opcode;
      return { opcode: this.#one([get, getQ, getK, getKQ]), key };
    }
    if (choice < 0.6) {
      const { touch, getAndTouch, getAndTouchQ, getAndTouchK, getAndTouchKQ } = Opcode;
      const opcode = this.#one([touch, getAndTouch, getAndTouchQ, getAndTouchK, getAndTouchKQ]);
      return { opcode, key, extras: numbers(exptime) };
    }
    if (choice < 0.8) {
      const { increment, incrementQ, decrement, decrementQ } = Opcode;
      const opcode = this.#one([increment, incrementQ, decrement, decrementQ]);
      const expiration = this.#one([0xffff_ffff, 0, 1000]);
      const counter = this.#one(NUMBER_KEYS);
      return { opcode, key: counter, extras: numbers(this.#one(DELTAS), this.#one(DELTAS), expiration) };
    }
    if (choice < 0.88) {
      const { append, appendQ, prepend, prependQ } = Opcode;
      return {
        opcode: this.#one([append, appendQ, prepend, prependQ]),
        key: this.#one(KEYS),
        value: this.#one(['', 'x']),
      };
    }
    if (choice < 0.97) return { opcode: this.#one([Opcode.delete, Opcode.deleteQ]), key };
    return this.#one([
      { opcode: Opcode.noop },
      { opcode: Opcode.flush },
      { opcode: Opcode.flushQ, extras: numbers(0) },
      { opcode: Opcode.stat, key: 'nonsense' },
      { opcode: Opcode.saslList },
      { opcode: 0x1f },
      { opcode: 0x7f, value: 'skipped' },
    ]);
  }
}

/** Each of these requests makes the server close the connection. */
const LAST_REQUESTS: readonly string[] = [
  packet(Opcode.get),
  packet(Opcode.get, { key: 'k'.repeat(251) }),
  packet(Opcode.noop, { key: 'a' }),
  packet(Opcode.set, { key: 'a', extras: numbers(0) }),
  packet(Opcode.increment, { key: 'a', extras: numbers(0) }),
  packet(Opcode.delete, { key: 'a', extras: numbers(0) }),
  packet(Opcode.quit),
  packet(Opcode.quitQ),
  packet(Opcode.quit, { key: 'a' }),
  packet(Opcode.noop).replace('\x80', '\x81'),
];

/** Each server assigns its own CAS values, so only their presence is compared. */
const comparable = (responses: readonly Response[]) => responses.map((one) => ({ ...one, cas: one.cas !== 0n }));

const ARITHMETIC: readonly number[] = [Opcode.increment, Opcode.incrementQ, Opcode.decrement, Opcode.decrementQ];

/** memcached pads a number that gets shorter with spaces, and raftkv does not. Spaces that a client stored must stay. */
class Padding {
  /** The keys whose value was last written by arithmetic. */
  readonly #counted = new Set<string>();

  /** Returns memcached's responses to a request as they would be without padding. */
  remove({ opcode, key = '', value }: Request, responses: readonly Response[]): readonly Response[] {
    if (responses.some(({ status }) => status !== 0)) return responses;
    if (ARITHMETIC.includes(opcode)) this.#counted.add(key);
    else if (value !== undefined) this.#counted.delete(key);
    else if (this.#counted.has(key)) return responses.map((one) => ({ ...one, value: one.value.replace(/ +$/, '') }));
    return responses;
  }
}

/** A connection that tracks the CAS value that its server assigned to each item. */
class Conversation {
  readonly #client: TextClient;
  readonly #uniques = new Map<string, bigint>();

  constructor(client: TextClient) {
    this.#client = client;
  }

  /** Sends a request followed by a Noop, whose response marks the end of the request's responses. */
  async ask({ opcode, condition, ...fields }: Request, opaque: number): Promise<readonly Response[]> {
    const { key = '' } = fields;
    const seen = this.#uniques.get(key) ?? NO_ITEM_HAS;
    const cas = condition === 'none' ? 0n : condition === 'met' ? seen : NO_ITEM_HAS;
    const marker = packet(Opcode.noop, { opaque: REQUESTS + opaque });
    this.#client.send(packet(opcode, { ...fields, cas, opaque }) + marker);
    const end = marker.replace('\x80', '\x81');
    const responses = responsesOf(await this.#client.reply(end));
    for (const response of responses) if (response.cas !== 0n) this.#uniques.set(key, response.cas);
    return responses;
  }

  /** The responses to a request after which the server closes the connection. */
  async end(request: string): Promise<readonly Response[]> {
    this.#client.send(request);
    const responses = responsesOf(await this.#client.rest());
    this.#client.destroy();
    return responses;
  }
}

/** Sends the same random requests to raftkv and to memcached, if it is installed. */
export function comparesBinaryWithMemcached(streams: number): void {
  const version = installedMemcached();
  let memcached: RunningMemcached | null = null;
  afterAll(async () => {
    await memcached?.stop();
    if (version === null) return;
    console.log(`memcached ${version}, ${streams * REQUESTS} binary requests`);
    for (const what of AVOIDED) console.log(`  not asked: ${what}`);
  });

  describe.skipIf(version === null)('identical binary requests sent to raftkv and memcached', () => {
    const seeds = Array.from({ length: streams }, (_, i) => 7000 + i);
    it.each(seeds)('get the same replies (seed %i)', async (seed) => {
      memcached ??= await startMemcached();
      const generator = new BinaryGenerator(seededRandom(seed));
      const { port } = await serveStore();
      const theirs = new Conversation(await connectText(memcached.port));
      const ours = new Conversation(await connectText(port));
      await theirs.ask({ opcode: Opcode.flush, condition: 'none' }, 0);
      const requests: Request[] = [];
      const padding = new Padding();
      for (let i = 0; i < REQUESTS; i++) {
        const request = generator.request();
        requests.push(request);
        const [expected, received] = await Promise.all([theirs.ask(request, i), ours.ask(request, i)]);
        const before = requests.filter(({ key }) => key === request.key).slice(-9);
        expect(comparable(received), JSON.stringify(before)).toEqual(comparable(padding.remove(request, expected)));
      }
      const last = LAST_REQUESTS[seed % LAST_REQUESTS.length] ?? '';
      const [expected, received] = await Promise.all([theirs.end(last), ours.end(last)]);
      expect(comparable(received), JSON.stringify(last)).toEqual(comparable(expected));
    });
  });
}
