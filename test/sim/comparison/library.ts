/** What generated programs use. It is bundled with the source of each compared commit, so all must export it. */
export { keyvStore } from '../../../src/adapters/keyv.ts';
export { rateLimitStore } from '../../../src/adapters/rate-limit.ts';
export { sessionStore } from '../../../src/adapters/session.ts';
export { default as unstorageDriver } from '../../../src/adapters/unstorage.ts';
export { systemClock } from '../../../src/base/clock.ts';
export { connect } from '../../../src/client/main.ts';
export { counter, currentLeader, hold, lead, lock, tryLock } from '../../../src/coordination/main.ts';
