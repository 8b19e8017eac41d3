import { testPromises } from './promises.ts';

testPromises(5);
