import { bytesText, countText, formatCountWithNoun, rateText } from '../../../base/format.ts';
import type { ClientsBody, SlowLogBody } from '../../../server/admin/diagnostics.ts';
import type { SlowCause } from '../../../server/diagnostics/delay-history.ts';
import { explainStall } from '../../../server/diagnostics/stall-detector.ts';
import { describeMissing, type MissingNode } from '../../admin/members.ts';
import type { Responses } from '../../admin/query-nodes.ts';
import { bytesField, formatTable } from '../../terminal/output.ts';

/** Merges the nodes' responses into the reports that `--json` prints, and formats those as tables. */

const CAUSE_EXPLANATIONS: Readonly<Record<SlowCause, string>> = {
  stall: 'the node was paused or blocked. A request may have arrived during the stall, and waited less than shown.',
  cpu: "the node's event loop was overloaded or short of CPU. Run `raftkv slowlog --clients` to see who loads it.",
  disk: "the node was waiting for its own disk. Check the disk's health, and what else uses it.",
  leader: 'the leader was lost or replaced. Run `raftkv status` to see whether a node is down.',
  quorum: 'the node was waiting for the leader or a majority. Run `raftkv top` to find the slow or missing nodes.',
  backpressure: 'the node throttled this connection. Run `raftkv slowlog --clients` to see who sends the most.',
};

const byTime = (a: { atMs: number }, b: { atMs: number }) => a.atMs - b.atMs;

export function mergeSlowLogs({ cluster, bodies, missing }: Responses<SlowLogBody>, limit: number) {
  const requests = bodies.flatMap(({ nodeId, requests }) =>
    // A key that is not valid UTF-8 is also given in base64, because its text is then ambiguous.
    requests.map(({ key, ...request }) => ({ node: nodeId, ...request, key, ...bytesField('key', key) })),
  );
  return {
    cluster,
    nodes: bodies.map(({ nodeId, thresholdMs, total }) => ({ node: nodeId, thresholdMs, total })),
    missing,
    requests: requests.sort(byTime).slice(-limit),
    /** The number of older entries that `--limit` has cut off. */
    omitted: Math.max(0, requests.length - limit),
    stalls: bodies.flatMap(({ nodeId, stalls }) => stalls.map((stall) => ({ node: nodeId, ...stall }))).sort(byTime),
  };
}

/** The client library sends meta commands, whose names its users never see. */
const META_COMMAND_LABELS: Readonly<Record<string, string>> = {
  mg: 'mg (get)',
  ms: 'ms (set)',
  md: 'md (delete)',
  ma: 'ma (incr)',
};

export function describeSlowLog(report: ReturnType<typeof mergeSlowLogs>): string {
  const { nodes, missing, requests, omitted, stalls } = report;
  const total = nodes.reduce((sum, node) => sum + node.total, 0);
  const threshold = [...new Set(nodes.map(({ thresholdMs }) => thresholdMs))].join(' or ');
  const rows = requests.map((request) => [
    timeText(request.atMs),
    `${request.node}`,
    `${countText(request.durationMs)} ms`,
    request.outcome === 'completed' ? request.cause : `${request.cause} (${request.outcome})`,
    countText(request.count),
    request.client || '-',
    request.user ?? '-',
    META_COMMAND_LABELS[request.command] ?? request.command,
    `${request.key}${request.isKeyTruncated ? '…' : ''}`,
  ]);
  const header = ['TIME (UTC)', 'NODE', 'DURATION', 'CAUSE', 'COUNT', 'CLIENT', 'USER', 'COMMAND', 'KEY'];
  const causes = Object.entries(CAUSE_EXPLANATIONS).filter(([name]) => requests.some(({ cause }) => cause === name));
  return joinSections([
    [
      `${total === 0 ? 'No request' : formatCountWithNoun(total, 'request')} took ${threshold} ms or more since the nodes started.`,
      ...(omitted > 0 ? [`Showing the newest entries; --limit ${omitted + rows.length} shows all.`] : []),
    ],
    rows.length === 0 ? [] : [formatTable([header, ...rows])],
    causes.map(([name, explanation]) => `${name}: ${explanation}`),
    stalls.map(
      (stall) =>
        `${timeText(stall.atMs)}  Node ${stall.node} stalled for ${countText(stall.durationMs)} ms: ${explainStall(stall)}.`,
    ),
    missing.map(warningOf),
  ]);
}

export function mergeClients({ cluster, bodies, missing }: Responses<ClientsBody>) {
  const clients = bodies.flatMap(({ nodeId, sampleMs, clients }) =>
    clients.map(({ requests, writes, receivedBytes, ...client }) => ({
      node: nodeId,
      ...client,
      requestsPerSecond: (requests * 1000) / sampleMs,
      writesPerSecond: (writes * 1000) / sampleMs,
      bytesPerSecond: (receivedBytes * 1000) / sampleMs,
    })),
  );
  return { cluster, missing, clients: clients.sort((a, b) => b.requestsPerSecond - a.requestsPerSecond) };
}

export function describeClients({ clients, missing }: ReturnType<typeof mergeClients>): string {
  const header = ['CLIENT', 'USER', 'NODE', 'CONNECTIONS', 'REQUESTS/S', 'WRITES/S', 'SENT/S'];
  const rows = clients.map((client) => [
    client.client,
    client.user ?? '-',
    `${client.node}`,
    countText(client.connections),
    rateText(client.requestsPerSecond),
    rateText(client.writesPerSecond),
    bytesText(client.bytesPerSecond),
  ]);
  const table = rows.length === 0 ? 'No client sent anything during the sample.' : formatTable([header, ...rows], 2);
  return joinSections([[table], missing.map(warningOf)]);
}

/** In UTC, like the nodes' JSON logs. */
function timeText(atMs: number): string {
  return new Date(atMs).toISOString().slice(0, 'YYYY-MM-DDThh:mm:ss'.length).replace('T', ' ');
}

function warningOf(missing: MissingNode): string {
  return `Warning: ${describeMissing(missing)}.`;
}

function joinSections(sections: readonly (readonly string[])[]): string {
  const texts = sections.filter((lines) => lines.length > 0).map((lines) => lines.join('\n'));
  return `${texts.join('\n\n')}\n`;
}
