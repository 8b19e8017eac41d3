import { testPromises } from './promises.ts';

testPromises(2_000);
