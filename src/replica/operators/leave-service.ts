import { isDiskFull } from '../../storage/disk/disk.ts';
import type { Loop } from '../node-loop.ts';
import type { AllParts } from '../parts.ts';

export const DIVERGED_REMEDY =
  'A bug, other versions or faulty memory made this replica differ. Check its memory and disk, move its data directory away, for ' +
  'analysis, and start it: the others fill it.';

/**
 * Takes this node out of service for good: its state is not that of the others. It takes no input any more, so it
 * neither votes, acknowledges nor serves, and closes its links, so that the others replace it at once if it leads.
 */
export function leaveService({ logger, transport, meta, onFatal }: AllParts, loop: Loop, reason: string): void {
  logger.error({ code: 'DIVERGED', remedy: DIVERGED_REMEDY }, reason);
  loop.end({ kind: 'outOfService', reason });
  // Not through `MetaWriter`, because that needs the loop.
  const remembered = meta.persist({ divergence: reason }).catch((error: unknown) => {
    // The process goes on: after its end, the next one would serve, because it would not know.
    if (!isDiskFull(error)) throw error;
    logger.error(
      { err: error },
      'the disk is full, so this node will not know after a restart that it is out of service',
    );
  });
  Promise.all([remembered, transport.stop()]).catch(onFatal);
}
