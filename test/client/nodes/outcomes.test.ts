import { expect, it } from 'vitest';
import { classifyReply } from '../../../src/client/nodes/outcomes.ts';

// The lines are spelled out, because rewording a shared constant would break the client against released servers.
it.each([
  ['SERVER_ERROR no quorum', 'unavailable'],
  ['SERVER_ERROR node is stopping', 'unavailable'],
  ['SERVER_ERROR node has stopped', 'unavailable'],
  ['SERVER_ERROR node is out of service', 'unavailable'],
  ['SERVER_ERROR no quorum: outcome unknown', 'outcome-unknown'],
  ['SERVER_ERROR node is stopping: outcome unknown', 'outcome-unknown'],
  ['SERVER_ERROR node is out of service: outcome unknown', 'outcome-unknown'],
  ['SERVER_ERROR node was behind: outcome unknown', 'outcome-unknown'],
  ['SERVER_ERROR disk full: nothing was changed', 'disk-full'],
  ['SERVER_ERROR session ended: nothing was changed', 'out-of-sequence'],
  ['SERVER_ERROR session moved: nothing was changed', 'out-of-sequence'],
  ['SERVER_ERROR out of order: nothing was changed', 'out-of-sequence'],
  ['CLIENT_ERROR permission denied: user shop lacks read permission for all keys', 'denied'],
  ['NOT_COMMITTED 2 CLIENT_ERROR permission denied: user shop lacks write permission for key "a"', 'denied'],
  ['CLIENT_ERROR bad command line format', 'refused'],
  ['NOT_FOUND', 'success'],
])('classifies "%s" as %s', (line, kind) => {
  expect(classifyReply(line)).toBe(kind);
});
