import { RaftkvError } from '../../../base/errors.ts';
import { replyError, withAnyNode } from '../../admin/any-node.ts';
import { parseListingLine, prefixArgument } from '../../admin/listing.ts';
import type { ServerAccess, TextConnection } from '../../admin/text-connection.ts';
import type { ItemSink } from './exported-items.ts';

/**
 * Reads one moment of a running cluster with `follow`: the items, and the changes made meanwhile, up to the first `EN`.
 * The pages of `list` would each show a different moment. A backup would need admin access, transfer all keys, and
 * replace the node's snapshot, which limits how far back `raftkv undo` can reach.
 */

/** How often the node may start over because the export has fallen too far behind the writes. */
const RESTARTS_MAX = 5;
const DENIED_REMEDY = 'Pass --prefix with a prefix that this user may read, or set RAFTKV_AUTH_FILE to another login.';

/** @throws RaftkvError NOT_DONE if the store changes too fast; see `withAnyNode` */
export function readCluster(nodes: readonly ServerAccess[], sink: ItemSink): Promise<void> {
  return withAnyNode(nodes, async (server) => {
    sink.items.clear();
    const lastLine = await readUntilConsistent(server, sink);
    if (!lastLine.startsWith('EN ')) throw replyError(lastLine, DENIED_REMEDY);
  });
}

/** Returns the line that ended the reply: `EN` with a position, or an error. */
async function readUntilConsistent(server: TextConnection, { prefix, items, onProgress }: ItemSink): Promise<string> {
  let lastLine = '';
  let restarts = 0;
  await server.send(`follow ${prefixArgument(prefix)} b v f e\r\n`, (line, value) => {
    if (value !== null) items.set({ ...parseListingLine(line), value });
    else if (line.startsWith('NF ')) items.delete(parseListingLine(line).key);
    else if (line === 'RS') {
      // Without items, this is only a heartbeat from a node that is sorting its keys.
      if (items.receivedCount > 0 && ++restarts > RESTARTS_MAX) throw tooBusyError();
      items.clear();
    } else lastLine = line;
    onProgress();
    return lastLine !== '';
  });
  return lastLine;
}

function tooBusyError(): RaftkvError {
  return new RaftkvError(
    'NOT_DONE',
    'the items change faster than the export can read them; nothing was exported',
    'Export a backup instead: raftkv snapshot save - | raftkv export --backup -',
  );
}
