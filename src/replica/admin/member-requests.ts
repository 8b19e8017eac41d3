import { findMemberDetail, members } from '../../raft/state/configuration.ts';
import { type MemberChange, NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { Component } from '../component.ts';
import type { MembersView, MemberView } from '../replica.ts';
import { assertLeader, RejectedError, type RejectionReason, runLeaderRequest } from './leader-requests.ts';

/**
 * Handles admin requests to list and change the cluster's members. A change is passed to the core, and the request
 * completes when its configuration entry is committed.
 */

/** The core's response to a membership change: a rejection, or the position of the new entry in the leader's log. */
type ChangeAppendResult = RejectedError | { readonly index: number; readonly term: number };

export class MemberRequests extends Component {
  /** Resolves once the change is committed. @throws RaftkvError NOT_LEADER (`NotLeaderError`), MEMBER_CHANGE_REFUSED */
  async change(change: MemberChange): Promise<void> {
    let result: ChangeAppendResult | null = null;
    await runLeaderRequest(this.loop, {
      start: () => {
        result = this.#append(change);
      },
      poll: () => (result !== null && this.#isCommitted(result)) || undefined,
      timeoutMs: this.context.timing.requestTimeoutMs,
      onAbort(reason, text) {
        throw changeRejectedError(reason, text);
      },
    });
  }

  #append(change: MemberChange): ChangeAppendResult {
    const { changeRefused } = this.loop.step({ kind: 'changeMembers', change });
    if (changeRefused !== null) return changeRejectedError(changeRefused.code, changeRefused.text);
    return { index: this.core.configurations.newest.index, term: this.core.term };
  }

  #isCommitted(result: ChangeAppendResult): boolean {
    if (result instanceof RejectedError) throw result;
    const { log, leading, term } = this.core;
    if (log.commitIndex >= result.index && log.termAt(result.index) === result.term) return true;
    // A node that is stopping reports STOPPING instead, through `onAbort`.
    if (this.loop.stopReason === null && (leading === null || term !== result.term))
      throw changeRejectedError('NOT_LEADER', 'leadership has changed; the outcome of the change is unknown');
    return false;
  }

  /** @throws NotLeaderError */
  view(): MembersView {
    assertLeader(this.loop);
    const { core } = this;
    const { configurations, log } = core;
    const configuration = configurations.current;
    return {
      leader: core.id,
      term: core.term,
      lastIndex: log.lastIndex,
      configuration,
      changing: configuration.votersOutgoing.length > 0 || !configurations.isCommitted,
      members: members(configuration).map((id) => this.#describeMember(id)),
    };
  }

  #describeMember(id: NodeId): MemberView {
    const { core } = this;
    const { configurations, log, leading } = core;
    const configuration = configurations.current;
    const detail = findMemberDetail(configuration, id);
    const progress = leading?.progress.get(id);
    const isSelf = id === core.id;
    const role = configuration.voters.includes(id)
      ? 'voter'
      : configuration.votersOutgoing.includes(id)
        ? 'leaving'
        : 'learner';
    return {
      id,
      role,
      address: detail?.address ?? null,
      joins: detail?.joins ?? false,
      replaces: detail?.replaces ?? NO_NODE,
      matchIndex: isSelf ? log.lastIndex : (progress?.lastAcknowledgedIndex ?? 0),
      state: isSelf ? 'leader' : this.context.transport.isUp(id) ? (progress?.state ?? 'probe') : 'unreachable',
      hasRights: isSelf || progress?.canVote === true,
      problem: isSelf ? '' : this.context.transport.problemOf(id).problem,
    };
  }
}

const DEFAULT_REMEDY = 'Try again in a moment.';
const REMEDIES: Partial<Record<RejectionReason, string>> = {
  NOT_LEADER: 'Try again in a moment; `raftkv member list` shows whether a change took place.',
  CHANGE_RUNNING: 'Wait until the current change is complete; `raftkv member list` shows it.',
  MEMBER_UNKNOWN: '`raftkv member list` shows the members.',
  MEMBER_EXISTS:
    '`raftkv member list` shows the members. A new node needs an id that none of them has; `raftkv member update` changes the address of one.',
  ADDRESS_TAKEN: '`raftkv member list` shows all addresses. Choose another host or other ports.',
  WOULD_LOSE_QUORUM:
    'Start the unreachable members or remove them first. If there is only one voter, add another node first.',
  NOT_CAUGHT_UP: 'Wait until it has caught up; `raftkv member list` shows its progress.',
  STOPPING: 'Ask another node; `raftkv member list` shows whether a change took place.',
  TIMEOUT: '`raftkv member list` shows whether the change took place.',
};

function changeRejectedError(code: RejectionReason, text: string): RejectedError {
  return new RejectedError('MEMBER_CHANGE_REFUSED', code, `${text} (${code})`, REMEDIES[code] ?? DEFAULT_REMEDY);
}
