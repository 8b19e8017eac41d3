import { connectMembersClient, type MemberOptions } from '../admin/members-access.ts';
import { jsonText, print } from '../terminal/output.ts';

/**
 * `raftkv upgrade finish`: raises the cluster level (its feature version). Otherwise that happens automatically once
 * all nodes have run the new release for an hour.
 */
export async function upgradeFinishCommand(options: MemberOptions): Promise<void> {
  const { client } = await connectMembersClient(options);
  const body = await client.finishUpgrade();
  const { cluster, previousLevel, level } = body;
  const text =
    level === previousLevel
      ? `There is nothing to finish: cluster ${cluster} is at level ${level}, the highest that its nodes support.\n`
      : `Cluster ${cluster} was upgraded from level ${previousLevel} to level ${level}. Its nodes can no longer be downgraded.\n`;
  print(options.json ? jsonText(body) : text);
}
