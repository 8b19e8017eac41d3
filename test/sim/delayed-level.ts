import { AUTHOR_LEVEL } from '../../src/kv/operations/operations.ts';
import { newer, older } from './binaries.ts';
import type { Network } from './network.ts';
import type { Plan } from './plan.ts';
import type { World } from './world.ts';

/**
 * Makes all nodes announce the version before `AUTHOR_LEVEL` until `plan.authorsFromMs`, so that the cluster starts
 * below that level and reaches it under load and amid faults. Returns a function that ends this early; it must be
 * called before the next run, because the versions are global.
 */
export function holdLevelBack(world: World, plan: Plan, network: Network): () => void {
  if (plan.authorsFromMs === 0) return () => {};
  const versions = [newer, ...(older === null ? [] : [older])].map(({ supportedVersions }) => supportedVersions);
  let originals = versions.map((version) => ({ version, protocolMax: version.protocolMax }));
  for (const version of versions) Object.assign(version, { protocolMax: AUTHOR_LEVEL - 1 });
  const release = () => {
    if (originals.length === 0) return;
    for (const { version, protocolMax } of originals) Object.assign(version, { protocolMax });
    originals = [];
    // Nodes learn each other's versions only in the handshake.
    const ids = [...plan.nodeIds, ...plan.spareIds];
    for (const a of ids) for (const b of ids) network.reset('main', a, b);
  };
  world.after(plan.authorsFromMs, release);
  return release;
}
