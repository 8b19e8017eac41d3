import type { SimNode } from '../node.ts';
import { isolate, type ScenarioContext, wait } from '../scenario-steps.ts';
import { loginOf, userOf } from '../users.ts';
import type { AccessChanges } from './changes.ts';
import { Conversation, isDenial } from './conversation.ts';
import { loginAs, prefixOf, ROLES } from './files.ts';
import type { AccessProbes } from './probes.ts';

/** `suspended` is a machine that is frozen together with its network connections. */
const ABSENCES = ['down', 'isolated', 'suspended'] as const;

/**
 * A minority misses a change of the files, and returns when the nodes that have it are no majority anymore. Needs a
 * healthy cluster, and returns whether it ran to completion.
 */
export function returnStaleMinority(context: ScenarioContext, changes: AccessChanges, probes: AccessProbes): boolean {
  const { world, random, nodes, network, faults } = context;
  const voters = faults.leader()?.core?.configurations.current.voters ?? [];
  const updated = nodes.filter(({ id }) => voters.includes(id));
  if (updated.length < 3) return false;
  const takeMinority = () =>
    Array.from({ length: (voters.length - 1) >> 1 }, () => updated.splice(random.below(updated.length), 1)).flat();
  takeMinority();
  const stale = nodes.filter((node) => !updated.includes(node));
  changes.updateAll();
  wait(context, 2);
  probes.begin();
  wait(context, 3);

  const absence = random.pick(ABSENCES);
  world.trace(() => `during a change of the files, these nodes are ${absence}: ${stale.map(({ id }) => id)}`);
  for (const node of stale) {
    if (absence === 'down') node.kill();
    else isolate(context, node);
    if (absence === 'suspended') node.pause();
  }
  let isWithdrawn = false;
  changes.change(updated, () => (isWithdrawn = true));
  wait(context, 20, () => isWithdrawn);
  wait(context, 8);

  if (random.chance(0.75)) for (const node of takeMinority()) node.powerLoss();
  if (random.chance(0.5)) for (const node of updated) node.powerLoss();
  for (const node of [...updated, ...stale]) {
    node.resume();
    node.start();
  }
  // A resumed node reads its clients' requests before it hears from its peers.
  wait(context, 0.1);
  network.healAll();
  if (isWithdrawn) for (const node of updated) checkAddedAccess(context, node, changes.edition);
  wait(context, 5);
  return isWithdrawn;
}

/** Once a node with the new files serves other users, it must honor the new login and the new grant too. */
function checkAddedAccess(context: ScenarioContext, node: SimNode, edition: number): void {
  const read = (login: Buffer, onDenied: (line: string) => void) => {
    const conversation = new Conversation(node);
    const lines: string[] = [];
    for (const request of [login, `get ${prefixOf(edition)}key\r\n`])
      conversation.send(request, (reply) => (isDenial(reply) ? onDenied(reply.line) : lines.push(reply.line)));
    wait(context, 10, () => lines.length === 2 || !conversation.isOpen);
    conversation.close();
    return lines[1] === 'END';
  };
  const fail = (check: string, user: string) => (line: string) =>
    context.world.fail(check, `${user} got "${line}" from node ${node.id}, which has edition ${edition}`);
  wait(context, 10, () => node.running !== null);
  if (!read(loginOf(userOf(0)), fail('unchanged access', userOf(0)))) return;
  for (const role of ROLES) read(loginAs(role, edition), fail('added access', `the ${role}`));
}
