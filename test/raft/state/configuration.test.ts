import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  createVoterConfiguration,
  decodeConfiguration,
  EMPTY_CONFIGURATION,
  encodeConfiguration,
  enterJoint,
  isVoter,
  leaveJoint,
  MEMBERS_MAX,
  members,
  simpleChange,
  withMemberDetail,
} from '../../../src/raft/state/configuration.ts';
import type { Configuration } from '../../../src/raft/state/types.ts';
import { configurationWith, detailWith } from '../../../src/scenario/configurations.ts';

const ADDRESS = { host: 'a.example', clientPort: 1, peerPort: 2, adminPort: 65_535 };
const idArbitrary = fc.integer({ min: 1, max: 9 });
const stepArbitrary = fc.record({ op: fc.constantFrom('voter', 'learner', 'remove'), id: idArbitrary });

/** Configurations reachable through valid changes. */
const configurationArbitrary = fc
  .tuple(fc.uniqueArray(idArbitrary, { minLength: 1 }), fc.array(fc.array(stepArbitrary)), fc.boolean())
  .map(([voters, changes, endsJoint]) => {
    let configuration = createVoterConfiguration(voters);
    for (const steps of changes)
      configuration = attempt(() => leaveJoint(enterJoint(configuration, steps)), configuration);
    if (endsJoint) configuration = enterJoint(configuration, [{ op: 'voter', id: 12 }]);
    const first = configuration.details[0];
    return first === undefined
      ? configuration
      : withMemberDetail(configuration, { ...first, address: ADDRESS, directoryId: 2 ** 47, joins: true, replaces: 3 });
  });

function attempt(change: () => Configuration, otherwise: Configuration): Configuration {
  try {
    return change();
  } catch {
    return otherwise;
  }
}

const textOf = (what: unknown) => Buffer.from(JSON.stringify(what));

describe('a configuration', () => {
  it('round-trips through encoding and decoding', () => {
    fc.assert(
      fc.property(configurationArbitrary, fc.nat({ max: 30 }), (configuration, headroom) => {
        expect(decodeConfiguration(encodeConfiguration(configuration, headroom), headroom)).toEqual(configuration);
      }),
    );
  });

  it('has one detail record per member, and lists no member as removed', () => {
    fc.assert(
      fc.property(configurationArbitrary, (configuration) => {
        const ids = members(configuration).sort((a, b) => a - b);
        expect(configuration.details.map(({ id }) => id)).toEqual(ids);
        expect(configuration.removed.filter((id) => ids.includes(id))).toEqual([]);
      }),
    );
  });

  it('keeps a demoted voter in the outgoing half while joint', () => {
    const joint = enterJoint(createVoterConfiguration([1, 2, 3]), [{ op: 'learner', id: 3 }]);
    expect(joint).toMatchObject({ voters: [1, 2], votersOutgoing: [1, 2, 3], learners: [], learnersNext: [3] });
    expect(isVoter(joint, 3)).toBe(true);
    expect(leaveJoint(joint)).toMatchObject({ voters: [1, 2], votersOutgoing: [], learners: [3], learnersNext: [] });
  });

  it('lists a bounded number of removed members, newest last', () => {
    let configuration = createVoterConfiguration([1]);
    for (let id = 2; id < 100; id++) {
      configuration = simpleChange(simpleChange(configuration, [{ op: 'learner', id }]), [{ op: 'remove', id }]);
    }
    expect(configuration.removed).toHaveLength(64);
    expect(configuration.removed.at(-1)).toBe(99);
    expect(simpleChange(configuration, [{ op: 'learner', id: 99 }]).removed).not.toContain(99);
  });

  it('fails to decode from invalid input', () => {
    const good = createVoterConfiguration([1, 2, 3]);
    const detail = detailWith({ id: 1 });
    const bad: unknown[] = [
      null,
      [],
      'voters',
      { ...good, voters: undefined },
      { ...good, voters: [1, 2, '3'] },
      { ...good, voters: [3, 2, 1] },
      { ...good, voters: [1, 1, 2, 3] },
      { ...good, voters: [0, 1, 2] },
      { ...good, voters: [1, 2] },
      { ...good, learners: [3] },
      { ...good, learnersNext: [3] },
      { ...good, autoLeave: true },
      { ...good, removed: [1] },
      { ...good, details: good.details.slice(1) },
      { ...good, details: [...good.details].reverse() },
      { ...createVoterConfiguration([1]), details: [{ ...detail, directoryId: -1 }] },
      { ...createVoterConfiguration([1]), details: [{ ...detail, directoryId: 2 ** 48 }] },
      { ...createVoterConfiguration([1]), details: [{ ...detail, joins: 1 }] },
      { ...createVoterConfiguration([1]), details: [{ ...detail, address: { ...ADDRESS, host: '' } }] },
      { ...createVoterConfiguration([1]), details: [{ ...detail, address: { ...ADDRESS, peerPort: 65_536 } }] },
      { ...configurationWith({ voters: Array.from({ length: 3 * MEMBERS_MAX }, (_, i) => i + 1) }) },
      EMPTY_CONFIGURATION,
    ];
    expect(decodeConfiguration(textOf(good), 0)).toEqual(good);
    for (const what of bad) {
      expect(() => decodeConfiguration(textOf(what), 0), JSON.stringify(what)).toThrow(/^a configuration /);
    }
    expect(() => decodeConfiguration(Buffer.from('{"voters"'), 0)).toThrow('is not valid JSON');
    expect(() => decodeConfiguration(Buffer.alloc(300_000, ' '), 0)).toThrow('is too long');
  });

  it('throws only MESSAGE_INVALID when decoding arbitrary input', () => {
    fc.assert(
      fc.property(fc.oneof(fc.json(), fc.string()), (text) => {
        try {
          decodeConfiguration(Buffer.from(text), 0);
        } catch (error) {
          expect(error).toMatchObject({ code: 'MESSAGE_INVALID' });
        }
      }),
    );
  });
});
