import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { highestSupportedLevel } from '../../../../src/base/versions.ts';
import { createCluster, until } from '../../../support/cluster.ts';
import { passwordOf, textLogin } from '../../../support/users.ts';

/** The CLI logs in as the first one. */
const USERS = ['ops', 'shop', 'deploy'];

/** Starts a cluster in the test's process that requires logins, and waits until its log records authors. */
export async function startClusterWithUsers() {
  const cluster = await createCluster({
    inProcess: true,

    settings: { authFile: 'users.txt' },
  });
  const logins = USERS.map((user) => `${user}:${passwordOf(user)}\n`).join('');
  writeFileSync(join(cluster.folder, 'users.txt'), logins, { mode: 0o600 });
  try {
    await cluster.heal();
    await until('a healthy cluster at the highest level', async () => {
      const { code, stdout } = await cluster.command('status', '--strict', '--json');
      const levels = stdout.match(new RegExp(`"level": ${highestSupportedLevel()}\\b`, 'g')) ?? [];
      return (code === 0 && levels.length >= cluster.nodes.length) || undefined;
    });
  } catch (error) {
    await cluster.stop();
    throw error;
  }
  const connectAs = async (user: string, id = 1) => {
    const client = await cluster.connect(id);
    const reply = await client.request(textLogin(user));
    if (reply !== 'STORED') throw new Error(`${user} could not log in: ${reply}`);
    return client;
  };
  return { cluster, connectAs };
}
