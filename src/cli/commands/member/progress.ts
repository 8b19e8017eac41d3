import { hostAndPort } from '../../../base/addresses.ts';
import type { MemberChange } from '../../../raft/state/types.ts';
import type { MembersView, MemberView } from '../../../replica/replica.ts';

/** Describes the progress of a membership change, based on the leader's view of the members. */

type Step = 'leaving' | 'moving' | 'unreachable' | 'snapshot' | 'copying' | 'replacing' | 'promoting';

export interface Phase {
  /** Identifies the phase regardless of progress counters. `undone` means that the change will never complete. */
  readonly name: Step | 'done' | 'undone';
  readonly text: string;
}

export type ProgressView = Pick<MembersView, 'lastIndex' | 'changing' | 'members'>;

/** @param targetIndex the log index that a learner must reach to count as caught up */
export function memberChangePhaseOf(view: ProgressView, change: MemberChange, targetIndex: number): Phase {
  const { op, id } = change;
  const member = view.members.find((each) => each.id === id);
  if (op === 'remove') {
    if (member !== undefined || view.changing) return { name: 'leaving', text: `node ${id} is being removed` };
    return { name: 'done', text: `node ${id} is no longer a member` };
  }
  if (member === undefined)
    return { name: 'undone', text: `node ${id} is no longer a member: another command removed it` };
  if (op === 'update') {
    if (view.changing) return { name: 'moving', text: `updating the address of node ${id}` };
    const { host, peerPort } = change.address;
    return { name: 'done', text: `node ${id} now has the peer address ${hostAndPort(host, peerPort)}` };
  }
  if (op === 'add' && !change.joins) {
    if (member.matchIndex < targetIndex) return catchUpPhase(view, member);
    return { name: 'done', text: `node ${id} is a learner and has caught up` };
  }
  if (member.role === 'learner') return catchUpPhase(view, member);
  return joinPhase(view, id, op === 'add' ? change.replaces : 0);
}

function joinPhase(view: ProgressView, id: number, replaces: number): Phase {
  const isReplacedStillMember = replaces !== 0 && view.members.some((member) => member.id === replaces);
  if (isReplacedStillMember)
    return { name: 'replacing', text: `node ${id} has caught up; promoting it and removing node ${replaces}` };
  if (view.changing) return { name: 'promoting', text: `node ${id} has caught up and is being promoted to voter` };
  return { name: 'done', text: `node ${id} is a voter${replaces === 0 ? '' : ` and replaced node ${replaces}`}` };
}

function catchUpPhase({ lastIndex }: ProgressView, { id, state, matchIndex, problem }: MemberView): Phase {
  switch (state) {
    case 'unreachable': {
      const reason = problem === '' ? `if it is not running, start it with \`raftkv node --id ${id} --join\`` : problem;
      return { name: 'unreachable', text: `waiting for node ${id}: ${reason}` };
    }
    case 'snapshot':
      return { name: 'snapshot', text: `node ${id} is receiving a snapshot` };
    default:
      return { name: 'copying', text: `node ${id} is receiving the log: entry ${matchIndex} of ${lastIndex}` };
  }
}
