import type { RateLimitedLog } from '../../base/logger.ts';
import type { OwnCluster } from '../../http/cluster-check.ts';
import { dataPageResponder } from '../../http/data-page.ts';
import type { UserDirectory } from '../../memcached/login.ts';
import type { Credentials, User } from '../access/credentials.ts';
import type { Counters } from '../requests/counters.ts';
import type { Protocol } from '../requests/protocol.ts';
import { createBinaryProtocol } from './binary.ts';
import { createHttpProtocol, warnOfIdempotencyKeys } from './http.ts';
import { createAccessGuard, type HttpAccess, whoamiReply } from './http-access.ts';
import { type StatsSources, statsReply } from './memcached-stats.ts';
import { createTextProtocol } from './text.ts';

export { type AdvertisedMembers, ClusterNotices } from './cluster-notices.ts';
export { SHARED_FORMAT, WATCH_FORMAT } from './text-streams.ts';
export type { HttpAccess };

/**
 * The client protocols. `text.ts`, `binary.ts` and `http.ts` each combine a parser, a login and a reply writer into a
 * `Protocol`. The rest of the server uses only that interface, and imports nothing from this folder but this file.
 */

/** Returns the protocol that a connection starts with, for each port. */
export function createProtocols(
  sources: StatsSources,
  httpAccess: HttpAccess,
  log: RateLimitedLog,
): Readonly<Record<'clientPort' | 'httpPort', Protocol>> {
  const { clock, counters, credentials, limits } = sources;
  const memcached = {
    limits,
    users: credentials && withLoginCounters(credentials, counters),
    stats: (subject: string, user: User | null) => statsReply(subject, sources, user),
  };
  const httpPort = createHttpProtocol(limits, createAccessGuard(httpAccess, credentials, counters), () =>
    clock.wallMs(),
  );
  if (httpAccess.readDataPage) httpPort.parser.dataPage = dataPageResponder(httpAccess.readDataPage);
  const cluster = ownClusterOf(sources);
  httpPort.parser.cluster = cluster;
  httpPort.parser.whoami = (head) => whoamiReply(head, cluster, credentials, limits.itemBytesMax);
  warnOfIdempotencyKeys(httpPort.parser, log);
  return { clientPort: createTextProtocol(memcached, createBinaryProtocol(memcached)), httpPort };
}

/** `status` is too expensive for every request, and an id never changes while the node runs. */
function ownClusterOf({ cluster = '', replica }: StatsSources): OwnCluster {
  let id = '';
  return {
    name: cluster,
    get id() {
      id ||= replica.status().clusterId;
      return id;
    },
  };
}

function withLoginCounters(credentials: Credentials, counters: Counters): UserDirectory<User> {
  return {
    get anonymous() {
      return credentials.anonymous;
    },
    hasUser: credentials.hasUser,
    authenticate(name, password) {
      const user = credentials.authenticate(name, password);
      counters.auth_cmds++;
      if (user === null) counters.auth_errors++;
      return user;
    },
  };
}
