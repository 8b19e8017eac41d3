import { NO_NODE, type NodeId } from '../../raft/state/types.ts';
import { listIds } from './events.ts';
import { type Rule, type RuleId, rules } from './rules.ts';
import type { RecordedEvent } from './simulation.ts';

/** Turns events into the sentences of the "What happened" list. */

export interface FeedItem {
  readonly text: string;
  readonly rule: RuleId | null;
  readonly atMs: number;
}

/** In a running cluster, equal events within this time have one cause: it is less than a heartbeat interval. */
const MERGE_WINDOW_MS = 15;
/** More than fit on a screen. Older events are a step back away. */
const RECENT_EVENTS_MAX = 100;

/** Beyond this many items, the routine events of a scene would hide the ones that it is about. */
const SCENE_ITEMS_MAX = 7;

/** The events of a lesson's scene, which starts with the command at `commandIndex` and shows `rule`, oldest first. */
export function feedOfScene(events: readonly RecordedEvent[], commandIndex: number, rule: Rule | null): FeedItem[] {
  const ofScene = events.filter((event) => event.commandIndex >= commandIndex);
  const all = merge(ofScene, Number.POSITIVE_INFINITY);
  if (all.length <= SCENE_ITEMS_MAX) return all;
  const matters = (event: RecordedEvent): boolean =>
    !event.isRoutine || (event.rule !== null && rules[event.rule] === rule);
  return merge(ofScene.filter(matters), Number.POSITIVE_INFINITY);
}

/** The recent events of free play that are not routine, newest first. */
export function feedOfFreePlay(events: readonly RecordedEvent[]): FeedItem[] {
  return merge(events.filter(({ isRoutine }) => !isRoutine).slice(-RECENT_EVENTS_MAX), MERGE_WINDOW_MS).reverse();
}

/**
 * Makes one item of the nodes that did the same thing. An event never moves before a fault or an earlier event of its
 * own node, which would show an effect before its cause.
 */
function merge(events: readonly RecordedEvent[], windowMs: number): FeedItem[] {
  const groups: { readonly first: RecordedEvent; readonly ids: Set<NodeId> }[] = [];
  for (const event of events) {
    const barrier = groups.findLastIndex(({ first, ids }) => first.rule === null || ids.has(event.node));
    const group = groups
      .slice(barrier + 1)
      .find(({ first }) => first.text === event.text && event.atMs - first.atMs <= windowMs);
    if (group === undefined) groups.push({ first: event, ids: new Set([event.node]) });
    else group.ids.add(event.node);
  }
  return groups.map(({ first: { node, text, rule, atMs }, ids }) => {
    const subject = node === NO_NODE ? '' : `${ids.size > 1 ? 'Nodes' : 'Node'} ${listIds([...ids])} `;
    return { text: `${subject}${text}.`, rule, atMs };
  });
}
