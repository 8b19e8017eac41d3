import { nodesText, sortedIds } from '../../base/format.ts';
import type { CheckBody } from '../../server/admin/members.ts';
import { connectMembersClient, type MemberOptions } from '../admin/members-access.ts';
import { formatTable, print } from '../terminal/output.ts';

/**
 * `raftkv check`: has every replica compute a digest of its state at the same log index, and compares the digests.
 * Returns exit code 0 only if all members have the same digest.
 */
export async function checkCommand(options: MemberOptions): Promise<number> {
  const { client } = await connectMembersClient(options);
  const body = await client.check();
  print(options.json ? `${JSON.stringify(body)}\n` : describeCheckResult(body));
  return allDigestsMatch(body) ? 0 : 1;
}

function allDigestsMatch({ digest, nodes }: CheckBody): boolean {
  return digest !== '' && nodes.every((node) => node.digest === digest);
}

function describeCheckResult(body: CheckBody): string {
  const rows = body.nodes.map(({ id, digest, differs }) => [
    String(id),
    digest ?? '-',
    digest === null ? 'no answer' : differs ? 'DIFFERS' : 'equal',
  ]);
  return `As of entry ${body.index}:\n\n${formatTable([['node', 'digest', 'state'], ...rows])}\n\n${summarizeCheck(body)}\n`;
}

function summarizeCheck(body: CheckBody): string {
  const { digest, nodes } = body;
  if (allDigestsMatch(body)) return 'All replicas hold the same state.';
  const differing = nodes.filter(({ differs }) => differs).map(({ id }) => id);
  if (differing.length > 0 && digest === '')
    return `The states of nodes ${sortedIds(differing).join(', ')} differ, and no majority of the voters agrees, so the correct state is unknown.`;
  const guide = 'see docs/guides/troubleshooting.md, "Replicas have diverged"';
  if (differing.length === 1)
    return `The state of ${nodesText(differing)} differs from that of the majority. It takes itself out of service; ${guide}.`;
  if (differing.length > 1)
    return `The states of ${nodesText(differing)} differ from that of the majority. They take themselves out of service; ${guide}.`;
  const unresponsive = nodes.filter((node) => node.digest === null).map(({ id }) => id);
  return `No difference was found, but ${nodesText(unresponsive)} did not report a digest. \`raftkv status\` shows which nodes are up.`;
}
