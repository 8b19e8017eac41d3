import { countText, formatCountWithNoun } from '../../../base/format.ts';
import { rejectWildcardPrefix } from '../../../base/wildcard-prefix.ts';
import { loadOperatorAccess } from '../../admin/admin-client.ts';
import { loadNodeAccess } from '../../admin/client-access.ts';
import { loadClientTarget, type TargetOptions } from '../../admin/client-target.ts';
import { parsePrefix } from '../../admin/listing.ts';
import { describeMissing, discoverMembers, findUnlocated } from '../../admin/members.ts';
import { hasFailed, type NodeReport } from '../../admin/node-status.ts';
import { jsonText, printData, printError, UsageError } from '../../terminal/output.ts';
import { createDelayedProgressLine } from '../../terminal/progress-line.ts';
import { describeUsage, usageJson } from './report.ts';
import { sampleActivity } from './sample.ts';
import { scanStore } from './scan.ts';
import { readUserUsage } from './users.ts';

/** `raftkv usage`: shows what fills the store and, with `--seconds`, what keeps it busy. */

export interface UsageOptions extends TargetOptions {
  readonly seconds?: number;
  readonly separators: string;
  readonly top: number;
  readonly json: boolean;
}

/** @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED, REQUEST_REFUSED, WRONG_CLUSTER; UsageError */
export async function usageCommand(prefix: string | undefined, options: UsageOptions): Promise<void> {
  const { seconds, separators, top, json } = options;
  // Keys are split at single bytes.
  if (!/^\p{ASCII}+$/u.test(separators)) throw new UsageError('--separators must be one or more ASCII characters');
  const scope = { prefix: parsePrefix(prefix), separators, top };
  const target = await loadClientTarget(options);
  const { config } = target;
  const hasLogin = target.nodes.some(({ login }) => login !== null);
  // Every node has all items, but knows only its own requests and connections.
  const needsEveryNode = seconds !== undefined || hasLogin;
  // A user of the client port may have no certificate for the admin port.
  const access = config && needsEveryNode ? await loadOperatorAccess(config).catch(() => null) : null;
  const reports = config && access ? await discoverMembers(config, access) : [];
  const members = reports.map(({ node }) => node);
  const nodes = config && access ? await loadNodeAccess(config, members) : target.nodes;
  const progress = createDelayedProgressLine();
  const showSampling = (secondsLeft: number) => progress.show('sampling', `sampling requests: ${secondsLeft} s left`);
  const showListing = (items: number, storeItems: number) => {
    const listed =
      scope.prefix === ''
        ? `${countText(items)} of ${formatCountWithNoun(Math.max(items, storeItems), 'item')}`
        : formatCountWithNoun(items, 'item');
    progress.show('listing', `listing: ${listed}`);
  };
  try {
    // Sample first: the listing may take a while, and would itself slow down the requests.
    const activity = seconds === undefined ? null : await sampleActivity(nodes, scope, seconds, showSampling);
    const users = hasLogin ? (await readUserUsage(nodes)).slice(0, top) : [];
    const scan = await scanStore(nodes, scope, showListing);
    const report = { cluster: target.cluster, ...scan, users, activity };
    progress.end();
    if (report.tree.items === 0) rejectWildcardPrefix(prefix);
    if (activity !== null || users.length > 0)
      warnOfMissingMembers(reports, config ? 'cluster.json' : 'the URL or directory');
    printData(json ? jsonText(usageJson(report)) : describeUsage(report));
  } finally {
    progress.end();
  }
}

function warnOfMissingMembers(reports: readonly NodeReport[], source: string): void {
  for (const missing of findUnlocated(reports)) printError(`raftkv: warning: ${describeMissing(missing)}`);
  if (reports.every(hasFailed))
    printError(`raftkv: warning: without monitor access to an admin port, only the nodes in ${source} are included`);
}
