import type { NodeSample } from '../../src/server/feed/types.ts';

/** Election traces for tests. In all of them, node 1 is the old leader. */

type Traced = NonNullable<NodeSample['electionSteps']>[number];

/** @param steps one step per line: time, event, node and term */
export function tracedElection(atMs: number, term: number, leader: number, steps: string): Traced {
  const lines = steps.trim().split('\n');
  return {
    ...{ atMs, term, leader, voters: 3 },
    steps: lines.map((line) => {
      const [afterMs, what, node, at] = line.trim().split(/\s+/);
      return {
        what: what as Traced['steps'][number]['what'],
        node: Number(node),
        term: Number(at),
        afterMs: Number(afterMs),
      };
    }),
  };
}

/** Node 2 wins term 15. Node 3 noticed 0.4 ms later, and its clock is ten seconds ahead. */
export function failover(atMs: number): ReadonlyMap<number, Traced> {
  const winner = tracedElection(
    atMs,
    15,
    2,
    `0     linkLost     1 14
     11.84 asked        2 15
     12.23 agreed       3 15
     12.24 stood        2 15
     13.71 requested    2 15
     16.02 granted      3 15
     16.03 led          2 15
     17.31 persisted    2 15
     17.92 acknowledged 3 15
     17.93 committed    2 15`,
  );
  const voter = tracedElection(
    atMs + 10_000,
    15,
    2,
    `0     linkLost  1 14
     11.63 wouldVote 2 15
     13.49 chosen    2 15
     15.43 voted     2 15`,
  );
  return new Map([
    [2, winner],
    [3, voter],
  ]);
}

/** Nodes 2 and 3 both campaign in term 15, and node 3 wins term 16. */
export function splitVote(atMs: number): ReadonlyMap<number, Traced> {
  const winner = tracedElection(
    atMs,
    16,
    3,
    `0     lastHeard    1 14
     312   asked        3 15
     312.4 agreed       2 15
     312.4 stood        3 15
     313.9 requested    3 15
     314.2 rejected     2 15
     314.4 refused      2 15
     361   asked        3 16
     361.5 agreed       2 16
     361.5 stood        3 16
     363   requested    3 16
     365.1 granted      2 16
     365.1 led          3 16
     366.9 persisted    3 16
     367.2 acknowledged 2 16
     367.2 committed    3 16`,
  );
  const rival = tracedElection(
    atMs,
    16,
    3,
    `0     lastHeard    1 14
     312.1 asked        2 15
     312.2 wouldVote    3 15
     312.5 agreed       3 15
     312.5 stood        2 15
     314   requested    2 15
     314.2 rejected     3 15
     314.4 refused      3 15
     361.3 wouldVote    3 16
     363.3 chosen       3 16
     364.9 voted        3 16`,
  );
  return new Map([
    [2, rival],
    [3, winner],
  ]);
}
