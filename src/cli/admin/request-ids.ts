import { bytesText, formatCountWithNoun, percentText } from '../../base/format.ts';
import type { RequestIdsSummary } from '../../kv/request-records.ts';
import { readStats, type TextConnection } from './text-connection.ts';

export async function readRequestIds(server: TextConnection): Promise<RequestIdsSummary> {
  const stats = await readStats(server, 'stats request_ids');
  const stat = (name: string) => Number(stats.get(name));
  return { count: stat('request_ids'), bytes: stat('request_ids_bytes'), usage: stat('request_ids_usage_ratio') };
}

/** Returns a line for `raftkv status` and `raftkv usage`, or none if there are no records. */
export function describeRequestIds(summary: RequestIdsSummary | undefined): string[] {
  if (!summary?.count) return [];
  const size = `${formatCountWithNoun(summary.count, 'record')}, using ${bytesText(summary.bytes)}`;
  return [`Request IDs: ${size} (${percentText(Math.min(1, summary.usage), 1)} of the busiest user's limit).`];
}
