import { beforeEach, describe, expect, it, onTestFinished } from 'vitest';
import { Op, opTraits } from '../../src/kv/operations/operations.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { stubSupportedVersions } from '../support/stub-versions.ts';
import { batchOf, HEADROOM_BYTES, registrationOf, START_MS } from './harness.ts';
import { drain, load } from './snapshot-harness.ts';

beforeEach(() => stubSupportedVersions({ protocolMin: 5, protocolMax: 9, logLevels: [4, 6, 9] }));

const versionOf = (machine: StateMachine) => drain(machine.beginSnapshot())[0]?.readUInt32LE(4);

/** Makes `flush_all` require cluster level 6 for the rest of the current test. */
function makeFlushNew(): void {
  const traits = opTraits(Op.flushAll);
  Object.assign(traits, { level: 6 });
  onTestFinished(() => void Object.assign(traits, { level: 4 }));
}

describe('the cluster level', () => {
  it('is raised by log entries, and never decreases', () => {
    const machine = new StateMachine();
    const levels = [6, 9, 6].map((level) => {
      machine.raiseLevel(level);
      return machine.level;
    });
    expect(levels).toEqual([6, 9, 9]);
  });

  it('is the snapshot version, so binaries that do not support it reject the snapshot', () => {
    const machine = new StateMachine();
    expect(versionOf(machine)).toBe(2);
    machine.raiseLevel(9);
    expect(versionOf(machine)).toBe(9);
    const chunks = drain(machine.beginSnapshot());
    expect(load(chunks).level).toBe(9);
    stubSupportedVersions({ protocolMin: 5, protocolMax: 8, logLevels: [4, 6] });
    expect(() => load(chunks)).toThrow(expect.objectContaining({ code: 'FORMAT_UNSUPPORTED' }));
  });

  it('is part of the digest, except at the first level, where digests match the first release', () => {
    const [machine, other] = [new StateMachine(), new StateMachine()];
    expect(machine.hash()).toBe('a042a7ce82462223');
    machine.raiseLevel(6);
    other.raiseLevel(9);
    expect(machine.hash()).not.toBe(other.hash());
  });

  it('makes a batch with a newer operation use up its sequence number and have no effect', () => {
    makeFlushNew();
    const machine = new StateMachine();
    const limits = { itemBytesMax: 1024, storeBytesMax: 100_000, timeMs: START_MS };
    machine.apply(registrationOf(1, 77, START_MS), HEADROOM_BYTES, 5, null);
    const send = (sequence: number) => {
      const commands = [{ op: Op.set, key: `k${sequence}`, value: 'v' }, { op: Op.flushAll }];
      const bytes = batchOf(commands, { ...limits, proposer: 1, sessionId: 5, sequence });
      return machine.apply(bytes, HEADROOM_BYTES, 5 + sequence, null);
    };
    expect([send(1), machine.totalItems]).toEqual(['aboveLevel', 0]);
    machine.raiseLevel(6);
    expect([send(1), send(2), machine.totalItems]).toEqual(['duplicate', 'applied', 1]);
  });
});
