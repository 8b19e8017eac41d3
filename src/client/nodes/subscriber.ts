import type { RaftkvError } from '../../base/errors.ts';
import { type ClientSettings, type Connection, openConnection } from './connection.ts';
import { accessRefused, ERROR_REPLY } from './outcomes.ts';
import type { Reply } from './reply-reader.ts';
import type { ClusterCheck } from './same-cluster.ts';

interface SubscriberEvents {
  /** Returns the request, which goes on from where the last node has stopped. */
  request(): string;
  /** The request is on its way to a node, which may be asked now. */
  onRequested(): void;
  onLine(reply: Reply): void;
  /**
   * The rest comes from another node. `fault` is not null if that is not likely, because the node did not accept the
   * login, or the nodes belong to different clusters.
   */
  onInterrupted(why: string, fault: RaftkvError | null): void;
}

export interface Subscriber {
  /** Asks the node whether there is more. Does nothing while there is no node: then ask again when there is one. */
  ask(): void;
  close(): void;
}

/** A node that follows sends a line every 5 s. */
const SILENCE_MS_MAX = 10_000;
/** The pause after all nodes have failed in turn. */
const RETRY_DELAY_MS = 100;

/** Sends a request whose reply never ends, and sends it to the next node when a node is silent or gone. */
export function openSubscriber(settings: ClientSettings, check: ClusterCheck, events: SubscriberEvents): Subscriber {
  const { nodes, clock } = settings;
  let nodeIndex = Math.floor(settings.random() * nodes.length);
  let failuresInTurn = 0;
  let connection: Connection<string> | null = null;
  let isFollowing = false;
  let isClosed = false;
  let fault: RaftkvError | null = null;
  let cancelRetry = () => {};
  const leaveCheck = check.join((difference) => {
    fault = difference;
    connection?.destroy();
  });

  const ask = () => {
    if (isFollowing && connection?.isOpen) connection.send('', Buffer.from('mn\r\n'));
  };
  const dial = () => {
    const address = nodes[nodeIndex++ % nodes.length];
    if (address === undefined) return;
    fault = null;
    const opened: Connection<string> = openConnection<string>(
      address,
      { ...settings, silenceMsMax: SILENCE_MS_MAX },
      {
        onReady(cluster) {
          check.enter(address, cluster, () => {
            if (connection !== opened || !opened.isOpen) return;
            isFollowing = true;
            opened.send('', Buffer.from(events.request()));
            events.onRequested();
          });
        },
        hasMoreLines(_, reply) {
          if (isClosed) return true;
          if (ERROR_REPLY.test(reply.line)) {
            opened.fail(`the node answered "${reply.line}"`);
          } else {
            failuresInTurn = 0;
            events.onLine(reply);
          }
          // Behind `MN`, the stream is the reply to that question. So the answered ones are forgotten.
          return reply.line !== 'MN';
        },
        onReply() {},
        onSilent: () => opened.fail(`no line within ${SILENCE_MS_MAX} ms`),
        onClosed(why, login) {
          isFollowing = false;
          if (isClosed) return;
          const what = fault?.message ?? why;
          if (login !== null) fault = accessRefused(what);
          events.onInterrupted(what, fault);
          // The caller may have closed this subscriber.
          if (isClosed) return;
          if (++failuresInTurn < nodes.length) dial();
          else cancelRetry = clock.after(RETRY_DELAY_MS, dial);
        },
      },
    );
    connection = opened;
  };
  dial();

  return {
    ask,
    close() {
      isClosed = true;
      cancelRetry();
      leaveCheck();
      connection?.destroy();
    },
  };
}
