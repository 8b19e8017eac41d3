import { expect, it } from 'vitest';
import { Call } from '../../../src/client/nodes/call.ts';
import { chooseRecovery } from '../../../src/client/nodes/retry-policy.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

it.each([
  ['a read', 'read', {}, ['resend', 'resend', 'resend']],
  ['a numbered write', 'once', { epoch: 1, number: 1 }, ['resend', 'resend', 'resend']],
  ['a read after a write', 'read', { epoch: 1 }, ['wait', 'resend', 'resend']],
  ['a check without a session', 'check', { epoch: 1 }, ['wait', 'resend', 'resend']],
  ['a write without a session', 'once', { epoch: 1 }, ['wait', 'wait-unordered', 'fail']],
] as const)('resends %s only when that is safe', (_, effect, position, expected) => {
  const call = Object.assign(new Call(Buffer.alloc(0), effect, {}), position);
  const failures = ['node-suspected', 'node-timed-out', 'response-lost'] as const;
  expect(failures.map((failure) => chooseRecovery(call, failure))).toEqual(expected);
});

it('rejects a call without retrying it if opening its socket throws', async () => {
  const error = new Error('invalid TLS options');
  const dial = () => {
    throw error;
  };
  const { time, incr } = createNetwork([new ScriptedNode()], { dial });
  await expect(incr()).rejects.toBe(error);
  expect(time.pending()).toBe(0);
});
