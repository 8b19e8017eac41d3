import { toSentence } from '../../base/format.ts';
import { lacksData, membershipIn } from '../../server/feed/phase.ts';
import type { ClusterView, NodeView } from '../../server/feed/types.ts';

/** Describes what the live page says once the feed of its node has ended. */

interface Disconnection {
  readonly title: string;
  readonly detail: string;
  /** The nodes on which the page can be opened instead. */
  readonly others: readonly NodeView[];
}

/** The error response to a request for the feed. */
export interface FeedRefusal {
  /** Whether the user may not read the feed. */
  readonly isDenied: boolean;
  readonly error: string;
  readonly remedy: string;
}

/** `view` is the last view received, or null if there is none to show. */
export function describeDisconnection(view: ClusterView | null, refusal: FeedRefusal | null = null): Disconnection {
  const candidates = (view?.nodes ?? []).filter(({ id, addresses }) => id !== view?.seenBy && addresses.admin !== '');
  if (view !== null && wasRemoved(view)) {
    // The members close their connections to a removed node, so being unreachable says nothing about them.
    const others = candidates.filter(({ id }) => membershipIn(id, view) !== 'outside');
    const title = `Node ${view.seenBy} was removed from the cluster.`;
    return { title, detail: 'To see the cluster, open this page on a member.', others };
  }
  const others = candidates.filter(({ reachable }) => reachable);
  const remedy = others.length > 0 ? ' You can also open this page on another node:' : '';
  const node = view === null ? 'The node' : `Node ${view.seenBy}`;
  const retry = view === null ? 'Trying to reconnect.' : 'Showing the last data received while trying to reconnect.';
  if (refusal === null) return { title: `${node} is not responding.`, detail: `${retry}${remedy}`, others };
  const detail = [toSentence(refusal.error), refusal.remedy, retry].filter((text) => text !== '').join(' ');
  return { title: `${node} refuses to show the cluster.`, detail: `${detail}${remedy}`, others };
}

/** A node without data may be missing from the members only because it has not received its own addition yet. */
function wasRemoved(view: ClusterView): boolean {
  const { seenBy, nodes, joining } = view;
  const role = nodes.find(({ id }) => id === seenBy)?.sample?.role;
  return membershipIn(seenBy, view) === 'outside' && !joining.includes(seenBy) && !lacksData(role);
}
