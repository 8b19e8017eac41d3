import { bytesOf, problemsOf } from '../../../archive/catalog.ts';
import { describeRange } from '../../../archive/history.ts';
import { bytesText, formatCountWithNoun } from '../../../base/format.ts';
import type { RestorableRange } from '../../../replay/history.ts';
import type { ArchiveFolder } from '../../history/locate.ts';

/** The description of an archive that `raftkv archive status` and `verify` share. It is also their JSON output. */
export interface ArchiveReport {
  readonly folder: string;
  readonly cluster: string;
  readonly clusterId: string;
  readonly bytes: number;
  readonly bases: number;
  readonly logFiles: number;
  readonly ranges: readonly RestorableRange[];
  /** Entries that the nodes had compacted before they could be archived. */
  readonly gaps: readonly { readonly firstIndex: number; readonly lastIndex: number }[];
  readonly problems: readonly string[];
}

export function reportOf({ path: folder, catalog, history: { ranges } }: ArchiveFolder): ArchiveReport {
  // A marker whose base is absent was left by a crash, before the gap came to exist.
  const gaps = catalog.names.filter(
    ({ kind, last }) => kind === 'gap' && ranges.some(({ firstIndex }) => firstIndex === last),
  );
  return {
    folder,
    cluster: catalog.clusterName,
    clusterId: catalog.clusterId,
    bytes: bytesOf(catalog),
    bases: catalog.bases.filter(({ path }) => path !== null).length,
    logFiles: catalog.logs.length,
    ranges,
    gaps: gaps.map(({ first, last }) => ({ firstIndex: first, lastIndex: last })),
    problems: problemsOf(catalog),
  };
}

const PROBLEM_REMEDY =
  'Replace these files from a copy of the archive. Without a copy, they are reported until retention prunes that range.';

export function formatReport(report: ArchiveReport): string {
  const { folder, clusterId, bytes, bases, logFiles, ranges, gaps, problems } = report;
  const restorable = ranges.flatMap((range) => [
    ...gaps
      .filter(({ lastIndex }) => lastIndex === range.firstIndex)
      .map(
        (gap) => `  gap: the nodes compacted entries ${gap.firstIndex} to ${gap.lastIndex} before they were archived`,
      ),
    `  ${describeRange(range)}`,
  ]);
  const lines = [
    `${folder}: ${formatCountWithNoun(bases, 'base snapshot')} and ${formatCountWithNoun(logFiles, 'log file')}, ${bytesText(bytes)}`,
    `Source: cluster id ${clusterId}. The ranges are those of this folder alone, without the live nodes.`,
    '',
    ...(ranges.length === 0 ? ['Nothing is restorable.'] : ['Restorable:', ...restorable]),
    ...(problems.length === 0 ? [] : ['', 'Problems:', ...problems.map((each) => `  ${each}`), PROBLEM_REMEDY]),
  ];
  return `${lines.join('\n')}\n\n`;
}
