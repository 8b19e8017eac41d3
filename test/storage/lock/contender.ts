import { systemClock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { lockDataDir } from '../../../src/storage/lock/lock.ts';

/**
 * A process that tries to lock the directory given as its argument. It prints `held` or an error code, and runs until
 * it is killed.
 */
const [directory = ''] = process.argv.slice(2);
const options = { clock: systemClock, logger: silentLogger, onLost() {} };
const said = await lockDataDir(directory, options).then(
  () => 'held',
  (error) => String(error.code),
);
process.stdout.write(said);
setInterval(() => {}, 1000);
