/** What a fleet's Node.js clients use. It is bundled with the source of each release, so all must export it. */
export { systemClock } from '../../../src/base/clock.ts';
export { connect } from '../../../src/client/main.ts';
export { lock, tryLock } from '../../../src/coordination/main.ts';
