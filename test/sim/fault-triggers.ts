import type { Core } from '../../src/raft/state/core.ts';
import type { Effects, Input } from '../../src/raft/state/types.ts';

/** The kinds of Raft steps after which a fault is most likely to expose a bug. */
export const TRIGGERS = [
  'appended',
  'voted',
  'elected',
  'committed',
  'campaigned',
  'truncated',
  'followed',
  'stored',
  'compacted',
  'offered',
  'wanted',
  'installed',
  'reconfigured',
  'recovered',
] as const;
/** Additional triggers for mixed-version clusters. */
export const UPGRADE_TRIGGERS = ['raised'] as const;
export type Trigger = (typeof TRIGGERS | typeof UPGRADE_TRIGGERS)[number];

export function matchesTrigger(
  trigger: Trigger,
  core: Core,
  input: Input,
  effects: Effects,
  truncated: boolean,
): boolean {
  switch (trigger) {
    case 'appended':
      return core.role === 'leader' && effects.append.length > 0;
    case 'voted':
      return effects.sendAfterPersist.some((message) => message.kind === 'voteReply' && message.granted);
    case 'elected':
      return core.role === 'leader' && core.leading?.firstIndex === effects.append[0]?.index;
    case 'committed':
      return core.role === 'leader' && input.kind === 'receive' && input.message.kind === 'appendReply';
    case 'campaigned':
      return core.role === 'candidate' && effects.hardState !== null;
    case 'followed':
      // Hard state and entries in one write.
      return effects.hardState !== null && effects.append.length > 0;
    case 'truncated':
      return truncated;
    case 'stored':
      return input.kind === 'snapshotStored';
    case 'compacted':
      return input.kind === 'compact';
    case 'offered':
      return effects.sendNow.some((message) => message.kind === 'snapshotOffer');
    case 'wanted':
      return effects.wantSnapshot !== null;
    case 'installed':
      return effects.install !== null;
    case 'reconfigured':
      return effects.configuration !== null;
    case 'recovered':
      return effects.recovered;
    case 'raised':
      return effects.append.some(({ kind }) => kind === 'level');
  }
}
