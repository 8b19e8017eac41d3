import { testPromises } from './promises.ts';

testPromises(30);
