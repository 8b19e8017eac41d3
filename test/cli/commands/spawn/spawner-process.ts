import { systemClock } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { startSpawner } from '../../../../src/cli/commands/spawn/spawner.ts';
import { fakeConfig } from '../../fake-cluster.ts';

/** Runs a spawner in its own process, for tests that kill it: `spawner-process.ts <control port> <node script>`. */
const [controlPort = '', script = ''] = process.argv.slice(2);
startSpawner({
  config: fakeConfig(3),
  script,
  argumentsFor: (nodeId) => [controlPort, String(nodeId)],
  clock: systemClock,
  logger: silentLogger,
  onLine() {},
  onServing() {},
  onMajorityUnlisted() {},
  onAllFailedToStart() {},
});
