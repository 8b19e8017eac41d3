import type { Item, Subscription } from '../../../client/api.ts';
import { waitForReader } from '../../terminal/backpressure.ts';
import { printWarning } from '../../terminal/command.ts';

const CONNECTION_CHECK_INTERVAL_MS = 1_000;
/**
 * An outage is reported once it has lasted for this many checks, which a failover does not. A denial needs only one.
 */
const OUTAGE_CHECKS_MIN = 6;

/**
 * Shows a subscription's changes at the pace of the output's reader. A slow reader gets only the latest state of each
 * key. Waiting inside the subscription's loop would do the same, but would keep every key that came and went meanwhile.
 */
export async function showChanges(
  subscription: Subscription,
  show: (key: string, item: Item | null) => void,
  signal: AbortSignal,
): Promise<void> {
  const pending = new Map<string, Item | null>();
  /** The keys that exist according to the output so far. */
  const shownKeys = new Set<string>();
  let isShowing = false;
  const showPending = async () => {
    isShowing = true;
    // The loop also visits the entries that are added while it waits.
    for (const [key, item] of pending) {
      if (signal.aborted) break;
      pending.delete(key);
      if (item === null) shownKeys.delete(key);
      else shownKeys.add(key);
      show(key, item);
      await waitForReader(signal);
    }
    isShowing = false;
  };
  const timer = reportOutages(subscription);
  try {
    for await (const changes of subscription) {
      for (const [key, item] of changes) {
        if (isShowing && item === null && !shownKeys.has(key)) pending.delete(key);
        else pending.set(key, item);
      }
      if (!isShowing) void showPending();
    }
  } finally {
    clearInterval(timer);
  }
}

/** Warns while no changes can arrive, until the returned timer is cleared. */
export function reportOutages(subscription: Subscription): NodeJS.Timeout {
  let failedCheckCount = 0;
  let reportedCode: string | null = null;
  return setInterval(() => {
    const { lastError, status } = subscription;
    failedCheckCount = lastError === null ? 0 : failedCheckCount + 1;
    if (lastError === null) {
      if (reportedCode !== null) printWarning('reconnected');
      reportedCode = null;
    } else if ((status === 'denied' || failedCheckCount >= OUTAGE_CHECKS_MIN) && lastError.code !== reportedCode) {
      printWarning(`reconnecting: ${lastError.message} (${lastError.code})`);
      reportedCode = lastError.code;
    }
  }, CONNECTION_CHECK_INTERVAL_MS);
}
