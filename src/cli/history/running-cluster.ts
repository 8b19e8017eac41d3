import { type Catalog, chainsOf } from '../../archive/catalog.ts';
import { type Comparison, compareWithCluster } from '../../archive/continuity.ts';
import { unreachableSourceError } from '../../archive/log-copier.ts';
import { commitIndexOf, type Source, type Survey } from '../../archive/source.ts';
import { pause } from '../../base/abort.ts';
import { type Clock, systemClock } from '../../base/clock.ts';
import type { RaftkvError } from '../../base/errors.ts';
import type { Config } from '../../config/schema.ts';
import { loadOperatorAccess, type OperatorAccess } from '../admin/admin-client.ts';
import { withSilenceWarnings } from '../admin/liveness.ts';
import { LEADER_WAIT_MS } from '../admin/members-client.ts';
import { unreachableError } from '../admin/node-failure.ts';
import { filterByClusterId, type NodeReport } from '../admin/node-status.ts';
import { type ClockSkew, measureSkew, NO_SKEW } from './clocks.ts';
import { createClusterSource } from './cluster-source.ts';

const LEADER_POLL_MS = 100;

/** The running cluster, as the commands that read an archive see it. */
export interface RunningCluster {
  readonly config: Config;
  readonly access: OperatorAccess;
  readonly source: Source;
  /** Taken when the command started. */
  readonly survey: Survey;
  readonly skew: ClockSkew;
}

/** @throws RaftkvError if the operator's credentials cannot be read, but not if the cluster is down */
export async function surveyCluster(config: Config, leaderWaitMs = LEADER_WAIT_MS): Promise<RunningCluster> {
  const access = withSilenceWarnings(await loadOperatorAccess(config));
  let reports: readonly NodeReport[] = [];
  const onReports = (received: readonly NodeReport[]) => {
    reports = received;
  };
  const source = createClusterSource(config, access, onReports);
  const startedAtMs = Date.now();
  const survey = await surveyAfterElection(source, systemClock, leaderWaitMs);
  // Without a leader, the few nodes that respond may be the ones with wrong clocks.
  const skew = hasLeader(survey) ? measureSkew(filterByClusterId(reports, survey.clusterId), startedAtMs) : NO_SKEW;
  return { config, access, source, survey, skew };
}

/** Waits for up to `waitMs` if nodes respond but none leads. */
export async function surveyAfterElection(source: Source, clock: Clock, waitMs = LEADER_WAIT_MS): Promise<Survey> {
  const deadlineMs = clock.monotonicMs() + waitMs;
  for (;;) {
    // A frozen leader delays a survey, which then shows the other nodes as they were before their election.
    const isLast = clock.monotonicMs() >= deadlineMs;
    const survey = await source.survey();
    if (survey.nodes.length === 0 || hasLeader(survey) || isLast) return survey;
    await pause(LEADER_POLL_MS, undefined, clock);
  }
}

export function hasLeader({ nodes }: Survey): boolean {
  return nodes.some(({ isLeader }) => isLeader);
}

/** Explains a survey that found no node. */
export function noNodeError({ mistake, failures }: Survey): RaftkvError {
  return mistake ? unreachableError(failures.join('\n'), mistake) : unreachableSourceError(failures);
}

/** The same as a short clause. */
export function describeNoNode({ mistake }: Survey): string {
  if (mistake === 'certificateDenied') return 'the nodes rejected the certificate (`raftkv status` shows why)';
  return mistake === 'ACCESS_REFUSED'
    ? 'the nodes rejected the login (check the password and the grants of the first user in authFile)'
    : 'no node could be reached';
}

export function entriesBehind(catalog: Catalog, survey: Survey): number {
  return Math.max(0, commitIndexOf(survey) - (chainsOf(catalog).at(-1)?.end.index ?? 0));
}

/** Checks that the cluster's log contains the archive's last entry. */
export async function compareHistories({ source }: RunningCluster, catalog: Catalog): Promise<Comparison> {
  const end = chainsOf(catalog).at(-1)?.end;
  if (end === undefined) return { kind: 'unknown', reason: 'nothing is restorable' };
  // Survey again: against a survey that is older than the catalog, a healthy archive would be ahead of the cluster.
  return compareWithCluster(await source.survey(), end);
}
