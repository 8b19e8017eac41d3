import {
  bytesText,
  countText,
  durationText,
  formatCountWithNoun,
  percentText,
  rateText,
  sortedIds,
} from '../../../base/format.ts';
import { printable } from '../../../base/printable.ts';
import { describeRequestIds } from '../../admin/request-ids.ts';
import { bytesField, formatTable, keyText } from '../../terminal/output.ts';
import type { RequestCounts } from './busiest.ts';
import type { PrefixUsage, Totals } from './prefix-tree.ts';
import type { QuotaUsage } from './quotas.ts';
import type { ActivitySample } from './sample.ts';
import type { LargeItem, StoreUsage } from './scan.ts';
import { describeUsers, type UserUsage } from './users.ts';

/** Formats the result of `raftkv usage` as tables and as JSON. */

export interface UsageReport extends StoreUsage {
  readonly cluster: string;
  readonly users: readonly UserUsage[];
  readonly activity: ActivitySample | null;
}

const BAR_COLUMNS = 20;
/** Below the first level, prefixes with a smaller share of the total are left out of the table. */
const NESTED_SHARE_MIN = 0.01;

export function describeUsage({
  cluster,
  store,
  requestIds,
  quotas,
  tree,
  largest,
  users,
  activity,
}: UsageReport): string {
  const fill = `${bytesText(store.bytes)} of ${bytesText(store.bytesMax)} (${percentText(store.bytes, store.bytesMax)})`;
  const sections = [`Cluster ${cluster} holds ${formatCountWithNoun(store.items, 'item')}, using ${fill}.`];
  sections.push(...describeRequestIds(requestIds));
  if (quotas.length > 0) sections.push(describeQuotas(quotas));
  if (tree.items > 0) sections.push(describeTree(tree), describeLargest(largest));
  else if (tree.prefix !== '') sections.push(`No key starts with ${JSON.stringify(keyText(tree.prefix))}.`);
  if (users.length > 0) sections.push(describeUsers(users));
  if (activity !== null) sections.push(...describeActivity(activity));
  return `${sections.join('\n\n')}\n`;
}

function describeQuotas(quotas: readonly QuotaUsage[]): string {
  const rows = quotas.map(({ prefix, bytes, bytesMax, enforce }) => [
    `${printable(prefix) || '(all keys)'}${enforce ? '' : ' (not enforced)'}`,
    bytesMax === 0 ? 'full' : percentText(bytes, bytesMax),
    bytesText(bytes),
    bytesText(bytesMax),
  ]);
  return formatTable([['QUOTA', 'USED', 'SIZE', 'LIMIT'], ...rows], 1);
}

function describeTree(root: PrefixUsage): string {
  const rowOf = (label: string, { items, bytes, neverExpiringBytes }: Totals) => [
    label,
    '█'.repeat(Math.round((BAR_COLUMNS * bytes) / root.bytes)),
    percentText(bytes, root.bytes),
    bytesText(bytes),
    countText(items),
    percentText(neverExpiringBytes, bytes),
  ];
  const rowsBelow = (parent: PrefixUsage, indent: string): string[][] => {
    const isNotable = ({ items, bytes }: Totals) => items > 1 && bytes >= root.bytes * NESTED_SHARE_MIN;
    const shown = parent === root ? parent.children : parent.children.filter(isNotable);
    if (shown.length === 0) return [];
    const rest = totalsNotInChildren(parent, shown);
    const rows = shown.flatMap((child, i) => {
      const isLast = i === shown.length - 1 && rest.items === 0;
      const row = rowOf(`${indent}${isLast ? '└─' : '├─'} ${keyText(child.prefix)}`, child);
      return [row, ...rowsBelow(child, `${indent}${isLast ? ' ' : '│'}  `)];
    });
    return rest.items === 0 ? rows : [...rows, rowOf(`${indent}└─ (other)`, rest)];
  };
  const header = ['PREFIX', '', 'SHARE', 'SIZE', 'ITEMS', 'NEVER EXPIRES'];
  return formatTable([header, rowOf(keyText(root.prefix) || '(all keys)', root), ...rowsBelow(root, '')], 2);
}

function totalsNotInChildren(parent: Totals, children: readonly Totals[]): Totals {
  const rest = (field: keyof Totals) => children.reduce((left, child) => left - child[field], parent[field]);
  return {
    items: rest('items'),
    bytes: rest('bytes'),
    neverExpiringItems: rest('neverExpiringItems'),
    neverExpiringBytes: rest('neverExpiringBytes'),
  };
}

function describeLargest(largest: readonly LargeItem[]): string {
  const rows = largest.map(({ key, bytes, expiresAtMs }) => {
    const ttlSeconds = ttlSecondsOf(expiresAtMs);
    return [keyText(key), bytesText(bytes), ttlSeconds === null ? 'never' : `in ${durationText(ttlSeconds)}`];
  });
  return formatTable([['LARGEST ITEMS', 'SIZE', 'EXPIRES'], ...rows], 1);
}

function ttlSecondsOf(expiresAtMs: number): number | null {
  return Number.isFinite(expiresAtMs) ? Math.max(0, Math.round((expiresAtMs - Date.now()) / 1000)) : null;
}

function describeActivity({
  seconds,
  nodes,
  total,
  skipped,
  prefixes,
  keys,
  users,
  warnings,
}: ActivitySample): string[] {
  const summary = [
    `In ${seconds} s, clients made ${formatCountWithNoun(total.reads, 'read')} and ${formatCountWithNoun(total.writes, 'write')}.`,
    `Sampled ${nodes.length === 1 ? 'node' : 'nodes'}: ${sortedIds(nodes).join(', ')}.`,
    ...(skipped > 0 ? [`Warning: ${formatCountWithNoun(skipped, 'more request')} came too fast to be counted.`] : []),
    ...warnings.map((warning) => `Warning: ${warning}`),
  ];
  const tableOf = (title: string, list: readonly RequestCounts[]) => {
    const rows = list.map(({ name, reads, writes, writtenBytes }) => [
      keyText(name) || '(unknown)',
      rateText(reads / seconds),
      rateText(writes / seconds),
      bytesText(writtenBytes / seconds),
    ]);
    return rows.length === 0 ? [] : [formatTable([[title, 'READS/S', 'WRITES/S', 'WRITTEN/S'], ...rows], 1)];
  };
  return [
    summary.join('\n'),
    ...tableOf('BUSIEST PREFIXES', prefixes),
    ...tableOf('BUSIEST KEYS', keys),
    ...tableOf('BUSIEST USERS', users),
  ];
}

/** Builds the result object that `--json` prints. */
export function usageJson({
  cluster,
  store,
  requestIds,
  quotas,
  tree,
  largest,
  users,
  activity,
}: UsageReport): unknown {
  return {
    cluster,
    store,
    ...(requestIds.count > 0 && { requestIds }),
    ...(quotas.length > 0 && { quotas }),
    ...prefixJson(tree),
    largest: largest.map(({ key, bytes, expiresAtMs }) => {
      return { ...bytesField('key', key), bytes, ttlSeconds: ttlSecondsOf(expiresAtMs) };
    }),
    ...(users.length > 0 && { users }),
    ...(activity !== null && { activity: activityJson(activity) }),
  };
}

function prefixJson({ prefix, children, ...totals }: PrefixUsage): object {
  return { ...bytesField('prefix', prefix), ...totals, children: children.map(prefixJson) };
}

function activityJson({ seconds, nodes, total, skipped, prefixes, keys, users, warnings }: ActivitySample): object {
  const countsJson = ({ reads, writes, writtenBytes }: RequestCounts) => ({ reads, writes, writtenBytes });
  const listJson = (field: string, list: readonly RequestCounts[]) =>
    list.map((counts) => ({ ...bytesField(field, counts.name), ...countsJson(counts) }));
  return {
    seconds,
    nodes,
    ...countsJson(total),
    skipped,
    warnings,
    prefixes: listJson('prefix', prefixes),
    keys: listJson('key', keys),
    users: listJson('user', users),
  };
}
