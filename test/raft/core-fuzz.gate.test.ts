import { fuzzCores } from './core-fuzz.ts';

/**
 * To run other seeds:
 * `RAFT_FUZZ_FROM=50000 RAFT_FUZZ_SEEDS=9000 npx vitest run test/raft/core-fuzz.gate.test.ts`.
 */
fuzzCores(Number(process.env['RAFT_FUZZ_FROM'] ?? 1), Number(process.env['RAFT_FUZZ_SEEDS'] ?? 2100));
