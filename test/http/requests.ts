import type { Clock } from '../../src/base/clock.ts';
import type { HttpParser } from '../../src/http/parser.ts';
import { argumentOf } from '../../src/requests/arguments.ts';
import { Command } from '../../src/requests/commands.ts';
import { RequestReader } from '../../src/server/clients/request-reader.ts';
import { createHttpProtocol } from '../../src/server/protocols/http.ts';
import { DEFAULT_CLIENT_LIMITS } from '../../src/server/sharing/limits.ts';
import { PortMemory } from '../../src/server/sharing/memory.ts';

/** Unix time 1000 s, so that an expiration time above 30 days can be recognized. */
const NOW_MS = 1_000_000;
const ITEM_BYTES_MAX = 4096;

const nameOf = (command: Command) => Object.entries(Command).find(([, value]) => value === command)?.[0];

/** Parses the input of one connection, split into these chunks. Returns each parsed request as text. */
export function readRequests(chunks: readonly Buffer[]): string[] {
  const guard = { originOf: () => '', check: () => null };
  const protocol = createHttpProtocol({ ...DEFAULT_CLIENT_LIMITS, itemBytesMax: ITEM_BYTES_MAX }, guard, () => NOW_MS);
  const { parser } = protocol;
  const reader = new RequestReader(protocol, 1, new PortMemory(1e9, {} as Clock, [], () => {}), {
    requestAdmission: () => null,
    onLoginFailed() {},
  });
  const found: string[] = [];
  for (const chunk of chunks) {
    reader.append(chunk);
    while (reader.input.buffer !== null) {
      const next = reader.next(reader.input.buffer);
      if (next === 'incomplete' || next === 'large') break;
      if (next === 'reply') found.push(`${reader.reply.subarray(9, 12)}`);
      if (next !== 'request') continue;
      found.push(describeRequest(parser, reader.input.buffer));
      reader.consumeRequest();
      if (parser.isLastOnConnection) return found;
    }
    reader.input.shrink();
  }
  return found;
}

function describeRequest(parser: HttpParser, input: Buffer): string {
  const { command, reply, keyStart, keyEnd, valueStart, valueEnd, exptimeSeconds, argHigh, argLow } = parser;
  const bytes = parser.source ?? input;
  const end = parser.isLastOnConnection ? ' last' : '';
  const key = bytes.toString('latin1', keyStart, keyEnd);
  switch (command) {
    case Command.reply:
      return `${reply.toString('latin1', 0, 3)}${end}`;
    case Command.list:
    case Command.follow: {
      const listing = argumentOf(parser, 'listing');
      return `${nameOf(command)} ${listing.key} ${listing.from} ${listing.position}${end}`;
    }
    case Command.transact: {
      const { commands, encoded } = argumentOf(parser, 'transaction');
      return `transact ${commands.length} ${encoded.length}${end}`;
    }
    case Command.gets:
    case Command.delete:
      return `${nameOf(command)} ${key}${end}`;
    case Command.metaDelete:
      return `delete ${key} ${parser.meta.cas.low}${end}`;
    default: {
      const value = bytes.toString('latin1', valueStart, valueEnd);
      return `${nameOf(command)} ${key} ${exptimeSeconds} ${argHigh}:${argLow} ${value}${end}`;
    }
  }
}
