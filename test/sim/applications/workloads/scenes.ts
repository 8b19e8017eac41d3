import { adapterScripts } from '../scenes/adapters.ts';
import { connectionScripts } from '../scenes/connections.ts';
import { coordinationScripts } from '../scenes/coordination.ts';
import { itemScripts } from '../scenes/items.ts';
import { loadScripts } from '../scenes/load.ts';
import { methodScripts } from '../scenes/methods.ts';
import { outcomeScripts } from '../scenes/outcomes.ts';
import { overloadScripts } from '../scenes/overload.ts';
import { Scene, type Scripts } from '../scenes/scene.ts';
import { sessionScripts } from '../scenes/sessions.ts';
import { slowNodeScripts } from '../scenes/slow-nodes.ts';
import { subscriptionScripts } from '../scenes/subscriptions.ts';
import { transactionScripts } from '../scenes/transactions.ts';
import type { Stage, Workload } from '../stage.ts';

/** Each application plays a script. Scripts reach the situations that random calls and faults would rarely produce. */

const listScripts = (byProperty: Readonly<Record<string, Scripts>>) =>
  Object.entries(byProperty).flatMap(([property, scripts]) =>
    Object.entries(scripts).map(([name, script]) => ({ property, name, script })),
  );

/** The scripts of a run are neighbors in this list. Those that explore the most appear more than once. */
const SCRIPTS = [
  ...listScripts({ items: itemScripts, methods: methodScripts, transactions: transactionScripts }),
  ...listScripts({ items: itemScripts, outcomes: outcomeScripts, connections: connectionScripts }),
  ...listScripts({ mirrors: subscriptionScripts, coordination: coordinationScripts }),
  ...listScripts({ adapters: adapterScripts, sessions: sessionScripts, 'slow nodes': slowNodeScripts }),
];

/** Consecutive seeds take turns, so that any range of them plays all scripts equally often. */
function playing(stage: Stage, sceneCount: number, all: typeof SCRIPTS): Workload {
  let next = Math.floor(stage.seed / SEEDS_PER_SCRIPTED_RUN) * sceneCount;
  return {
    sceneCount,
    start(app) {
      const chosen = all[next++ % all.length];
      if (chosen) app.spawn(() => new Scene(stage, app, chosen.property, chosen.name).play(chosen.script));
    },
  };
}

export const SEEDS_PER_SCRIPTED_RUN = 3;

export const scenes = (stage: Stage): Workload => playing(stage, 9, SCRIPTS);

/** These need the cluster to themselves. */
export const loadScenes = (stage: Stage): Workload => playing(stage, 1, listScripts({ load: loadScripts }));

export const soloScenes =
  (property: string, scripts: Scripts) =>
  (stage: Stage): Workload =>
    playing(stage, 1, listScripts({ [property]: scripts }));

export const overloadScenes = (scripts = overloadScripts) => soloScenes('overload', scripts);
