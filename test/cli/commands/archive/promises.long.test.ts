import { sampleOf } from '../../../support/sweep.ts';
import { testPromises } from './promises.ts';

testPromises(sampleOf(2_000));
