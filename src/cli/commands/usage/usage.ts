import { countText } from '../../../base/format.ts';
import { loadNodeAccess } from '../../admin/client-access.ts';
import { loadClientConfig } from '../../admin/client-config.ts';
import { parsePrefix } from '../../admin/listing.ts';
import { jsonText, print, printWildcardHint, UsageError } from '../../terminal/output.ts';
import { createDelayedProgressLine } from '../../terminal/progress-line.ts';
import { describeUsage, usageJson } from './report.ts';
import { sampleActivity } from './sample.ts';
import { scanStore } from './scan.ts';
import { readUserUsage } from './users.ts';

/** `raftkv usage`: shows what fills the store and, with `--seconds`, what keeps it busy. */

export interface UsageOptions {
  readonly config: string;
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
  const config = loadClientConfig(options.config);
  const nodes = await loadNodeAccess(config);
  const progress = createDelayedProgressLine();
  const showSampling = (secondsLeft: number) => progress.show('sampling', `sampling requests: ${secondsLeft} s left`);
  const showListing = (items: number, storeItems: number) => {
    const total = scope.prefix === '' ? ` of ${countText(Math.max(items, storeItems))}` : '';
    progress.show('listing', `listing: ${countText(items)}${total} items`);
  };
  try {
    // Sample first: the listing may take a while, and would itself slow down the requests.
    const activity = seconds === undefined ? null : await sampleActivity(nodes, scope, seconds, showSampling);
    const users = config.authFile === undefined ? [] : (await readUserUsage(nodes)).slice(0, top);
    const report = { cluster: config.cluster, ...(await scanStore(nodes, scope, showListing)), users, activity };
    progress.end();
    print(json ? jsonText(usageJson(report)) : describeUsage(report));
    if (report.tree.items === 0) printWildcardHint(prefix);
  } finally {
    progress.end();
  }
}
