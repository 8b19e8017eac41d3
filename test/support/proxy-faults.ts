/** Keeps requests going through a proxy while the nodes behind it fail. */
import { setTimeout } from 'node:timers/promises';
import { type Cluster, until } from './cluster.ts';

/** Enough successes in a row that a proxy which still rotates through the failed node cannot pass. */
const STREAK = 6;
const REQUEST_INTERVAL_MS = 50;

/** Sends one request, and returns whether it succeeded. */
type Request = () => Promise<boolean>;
type Fault = (cluster: Cluster) => Promise<unknown>;

export const NODE_FAULTS: readonly (readonly [string, Fault])[] = [
  ['a killed leader', async (cluster) => cluster.kill(await cluster.leader())],
  ['a frozen follower', async (cluster) => cluster.pause(1 + ((await cluster.leader()) % cluster.nodes.length))],
  [
    'a rolling restart',
    async (cluster) => {
      for (const { id } of cluster.nodes) {
        await cluster.kill(id, 'SIGTERM');
        await cluster.heal();
      }
    },
  ],
];

/** Repeats each request until all have recovered from the fault, which stays in place. Returns a summary. */
export async function runThroughFault(
  fault: () => Promise<unknown>,
  requests: Record<string, Request>,
): Promise<string> {
  const loops = Object.entries(requests).map(([name, send]) => ({
    name,
    send,
    sent: 0,
    failed: 0,
    streak: 0,
    pauseMs: 0,
  }));
  let isStopping = false;
  const running = loops.map(async (loop) => {
    for (let succeededAtMs = performance.now(); !isStopping; loop.sent++) {
      if (await loop.send().catch(() => false)) {
        loop.streak++;
        loop.pauseMs = Math.max(loop.pauseMs, Math.round(performance.now() - succeededAtMs));
        succeededAtMs = performance.now();
      } else {
        loop.failed++;
        loop.streak = 0;
      }
      await setTimeout(REQUEST_INTERVAL_MS);
    }
  });
  const untilAllSucceed = async (): Promise<void> => {
    for (const loop of loops) loop.streak = 0;
    for (const loop of loops) await until(`${loop.name} to succeed`, async () => loop.streak >= STREAK || undefined);
  };
  try {
    await untilAllSucceed();
    await fault();
    await untilAllSucceed();
  } finally {
    isStopping = true;
    await Promise.all(running);
  }
  return loops
    .map(({ name, sent, failed, pauseMs }) => `${name}: ${failed} of ${sent} failed, longest pause ${pauseMs} ms`)
    .join('; ');
}
