import type { ClientsBody, SlowLogBody } from '../../../server/admin/diagnostics.ts';
import { loadOperatorAccess } from '../../admin/admin-client.ts';
import { type ConfigOptions, loadClientConfig } from '../../admin/client-config.ts';
import { queryNodes } from '../../admin/query-nodes.ts';
import { jsonText, print } from '../../terminal/output.ts';
import { describeClients, describeSlowLog, mergeClients, mergeSlowLogs } from './report.ts';

/** `raftkv slowlog`: shows the slow requests and stalls of all nodes or, with `--clients`, their busiest clients. */

export interface SlowlogOptions extends ConfigOptions {
  readonly node?: number;
  readonly clients: boolean;
  readonly limit: number;
  readonly json: boolean;
}

/** @throws RaftkvError PEER_UNREACHABLE, ACCESS_REFUSED; UsageError */
export async function slowlogCommand({ node, clients, limit, json, ...options }: SlowlogOptions): Promise<void> {
  const config = await loadClientConfig(options);
  const scope = { config, access: await loadOperatorAccess(config), node };
  if (clients) {
    const report = mergeClients(await queryNodes<ClientsBody>(scope, { path: '/clients', field: 'clients' }));
    print(json ? jsonText(report) : describeClients(report));
  } else {
    const report = mergeSlowLogs(await queryNodes<SlowLogBody>(scope, { path: '/slowlog', field: 'requests' }), limit);
    print(
      json ? jsonText(report) : describeSlowLog(report),
      report.requests.map(({ key }) => key),
    );
  }
}
