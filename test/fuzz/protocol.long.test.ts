import { comparesWithModel } from './protocol.ts';

/** The same test as protocol.test.ts, with many more streams. */
comparesWithModel(400);
