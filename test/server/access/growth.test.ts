import { expect, it } from 'vitest';
import { accountedBytesOf } from '../../../src/kv/items/store.ts';
import { createCredentials } from '../../../src/server/access/credentials.ts';
import { serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';
import { converse } from '../../support/text-client.ts';
import { loginsOf, permissionsOf } from '../../support/users.ts';
import { ITEM_BYTES_MAX, TEXT_REQUESTS } from './sample-requests.ts';

/** Compares the growth that quotas predict with what the state machine does, for every command. */

const USERS = { anonymous: { write: [''] } };
const TARGET = { prefix: 'bank:', key: 'bank:k', cas: 1 };
/** The target's value before a request: missing, shorter than the samples' values, and about to gain a digit. */
const VALUES = [null, '', '9'];
/** These may add digits to an existing counter at a full quota. */
const COUNTER_CHANGES = ['incr', 'sumUp', 'boundedSumUp', 'metaArithmetic', 'casKeepTtl'];

/** Returns the size of the target in bytes, before and after the request. */
async function measure(value: string | null, request: string, quotaBytes = 1_000_000) {
  const credentials = createCredentials(loginsOf(USERS), permissionsOf(USERS, true, { [TARGET.prefix]: quotaBytes }));
  const limits = { itemBytesMax: ITEM_BYTES_MAX };
  const { port, replica } = await serveStore(limits, new FakeReplica(limits), { credentials });
  const size = () => {
    const item = replica.view.store.find(Buffer.from(TARGET.key), 0, TARGET.key.length);
    return item === undefined ? 0 : accountedBytesOf(item);
  };
  if (value !== null) await converse(port, `set ${TARGET.key} 0 0 ${value.length}\r\n${value}\r\n`);
  const before = size();
  await converse(port, `${request}\r\n`);
  return { before, after: size() };
}

it('every command can fill a quota to the last byte, and only counters can exceed it', { tags: 'long' }, async () => {
  const exceeding = new Set<string>();
  for (const [name, requestsOf] of Object.entries(TEXT_REQUESTS)) {
    for (const request of requestsOf(TARGET)) {
      for (const value of VALUES) {
        const { before, after } = await measure(value, request);
        if (after <= before) continue;
        expect(await measure(value, request, after), request).toEqual({ before, after });
        const limited = await measure(value, request, after - 1);
        if (limited.after > before) exceeding.add(value === null ? `${name} of a new item` : name);
      }
    }
  }
  expect(exceeding).toEqual(new Set(COUNTER_CHANGES));
});
