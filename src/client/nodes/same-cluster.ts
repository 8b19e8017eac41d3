import { hostAndPort } from '../../base/addresses.ts';
import { RaftkvError } from '../../base/errors.ts';
import { type ClientSettings, type Connection, type NodeAddress, openConnection } from './connection.ts';

/** So long may the other nodes keep the first call of a client waiting: one that is down may not even refuse. */
const WAIT_MS_MAX = 100;

export interface ClusterCheck {
  /** Tells of nodes of different clusters, until the function that it returns is called. */
  join(onFault: (fault: RaftkvError) => void): () => void;
  /**
   * The client is about to use `node`, which belongs to `cluster`. Calls back when it may, which is at once if this
   * cluster is known.
   */
  enter(node: NodeAddress, cluster: string, onMayBegin: () => void): void;
}

/**
 * Notices nodes of different clusters in the list of a client. Otherwise two programs could use one of these clusters
 * each, and hold the same lock. When the client meets a cluster, this asks all other nodes for theirs, and reports a
 * difference to all who have joined, even if they have begun meanwhile.
 */
export function createClusterCheck(settings: ClientSettings): ClusterCheck & { readonly settings: ClientSettings } {
  const members = new Set<(fault: RaftkvError) => void>();
  /** Changes when the cluster is restored or recovered. */
  let known = '';
  /** All connections of a client wait for one check. */
  let waiting: (() => void)[] = [];
  let isHeld = false;
  const asked = new Set<Connection<never>>();
  let cancelWait = () => {};

  const begin = () => {
    cancelWait();
    isHeld = false;
    const callbacks = waiting;
    waiting = [];
    for (const callback of callbacks) callback();
  };
  const stop = () => {
    cancelWait();
    isHeld = false;
    for (const connection of asked) connection.destroy();
    asked.clear();
  };
  const ask = (node: NodeAddress, address: NodeAddress) => {
    const connection: Connection<never> = openConnection<never>(address, settings, {
      onReady(cluster) {
        connection.destroy();
        if (!asked.has(connection) || cluster === '' || cluster === known) return;
        const fault = differ(node, known, address, cluster);
        known = '';
        stop();
        waiting = [];
        for (const onFault of members) onFault(fault);
      },
      onReply() {},
      onSilent() {},
      onClosed() {
        if (asked.delete(connection) && asked.size === 0 && isHeld) begin();
      },
    });
    asked.add(connection);
  };

  return {
    settings,
    join(onFault) {
      members.add(onFault);
      return () => {
        members.delete(onFault);
        if (members.size === 0) stop();
      };
    },
    enter(node, cluster, onMayBegin) {
      if (cluster !== '' && cluster !== known) {
        stop();
        known = cluster;
        for (const other of settings.nodes) if (other !== node) ask(node, other);
        isHeld = asked.size > 0;
        if (isHeld) cancelWait = settings.clock.after(WAIT_MS_MAX, begin);
      }
      waiting.push(onMayBegin);
      if (!isHeld) begin();
    },
  };
}

function differ(node: NodeAddress, cluster: string, other: NodeAddress, theirs: string): RaftkvError {
  const [one, two] = [node, other].map(({ host, port }) => hostAndPort(host, port));
  return new RaftkvError(
    'CONFIG_INVALID',
    `the nodes of the client belong to different clusters: ${one} to ${cluster}, ${two} to ${theirs}`,
    'List the nodes of one cluster.',
  );
}
