import { RaftkvError } from '../../base/errors.ts';
import type { Logger, RateLimitedLog } from '../../base/logger.ts';
import type { User } from './credentials.ts';

/** Decides whether a client may delete all items, and records each attempt in the node's log. */
export class FlushGuard {
  readonly isEnabled: boolean;
  readonly #logger: Logger;
  readonly #rateLimitedLog: RateLimitedLog;

  constructor(isEnabled: boolean, logger: Logger, rateLimitedLog: RateLimitedLog) {
    this.isEnabled = isEnabled;
    this.#logger = logger;
    this.#rateLimitedLog = rateLimitedLog;
  }

  /** Logs before the flush is proposed, so that there is a record even if the client or this node dies right after. */
  admit(client: { readonly remoteAddress: string; readonly user: User | null }, delaySeconds: number): boolean {
    const sender = { user: client.user?.name, client: client.remoteAddress };
    if (this.isEnabled) {
      this.#logger.warn(
        { audit: 'flush', ...sender, delaySeconds },
        'a client sent flush_all, which deletes all items',
      );
      return true;
    }
    const error = new RaftkvError(
      'REQUEST_REFUSED',
      'rejected flush_all, because flushEnabled is false',
      'Have the application delete only its own keys, or set flushEnabled to true.',
    );
    this.#rateLimitedLog.warn('flush', error, sender);
    return false;
  }
}
