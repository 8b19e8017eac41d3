import { execFile } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { readVersion } from '../../src/base/package.ts';
import type { Change } from '../sim/mutants/mutant.ts';
import { changed, root } from '../sim/mutants/patched.ts';
import { copyTree } from '../support/copy-tree.ts';

/**
 * A simulated next release, defined as patches to the current source. It has everything that a new rule for the log
 * would require, so that tests can run both releases in one cluster (docs/internals/formats.md):
 *
 * - a new version of the peer protocol, with a message that only nodes of this version understand;
 * - a new cluster level, with a new log operation, `count`, which is used for `incr`;
 * - changed behavior of existing operations from that level on: CAS values increase by 2 instead of 1.
 */
export const NEXT_VERSION = 13;
/** The output of `raftkv --version`: the next minor version. */
const PROGRAM_VERSION = readVersion().replace(/\.(\d+)\..*/, (_, minor) => `.${Number(minor) + 1}.0`);

const version: readonly Change[] = [
  { file: 'base/versions.ts', find: `protocolMax: ${NEXT_VERSION - 1},`, replace: `protocolMax: ${NEXT_VERSION},` },
  { file: 'base/versions.ts', find: ', 12]', replace: `, 12, ${NEXT_VERSION}]` },
];

const operation: readonly Change[] = [
  { file: 'kv/operations/operations.ts', find: 'part: 24', replace: 'part: 24, count: 99' },
  {
    file: 'kv/operations/operations.ts',
    find: '[Op.incr]:',
    replace: `[Op.count]: { ...KEY_ONLY_TRAITS, growth: 'none', condition: 'none', level: ${NEXT_VERSION} }, [Op.incr]:`,
  },
  {
    file: 'kv/classic-commands.ts',
    within: 'prepare',
    find: 'case Op.incr:',
    replace: 'case Op.count: return this.#prepareArithmetic(Op.incr, item, limits); case Op.incr:',
  },
  {
    file: 'kv/classic-commands.ts',
    within: 'perform',
    find: 'case Op.incr:',
    replace: 'case Op.count: case Op.incr:',
  },
  { file: 'kv/changes.ts', find: "[Op.incr]: 'incr',", replace: "[Op.count]: 'incr', [Op.incr]: 'incr'," },
  { file: 'replay/change-tracer.ts', find: "[Op.incr]: 'incr',", replace: "[Op.count]: 'incr', [Op.incr]: 'incr'," },
  {
    file: 'replica/writes/write-path.ts',
    within: 'propose',
    find: 'if (this.core.clusterFull)',
    replace: `if (command.op === Op.incr && this.context.stateMachine.level >= ${NEXT_VERSION}) command.op = Op.count;
    if (this.core.clusterFull)`,
  },
  {
    file: 'replica/writes/write-path.ts',
    find: "import type { WriteCommand } from '../../kv/operations/operations.ts';",
    replace: "import { Op, type WriteCommand } from '../../kv/operations/operations.ts';",
  },
];

const rule: readonly Change[] = [
  {
    file: 'kv/machine-state.ts',
    within: 'nextCas',
    find: 'return ++state.casCounter;',
    replace: `state.casCounter += state.level >= ${NEXT_VERSION} ? 2 : 1; return state.casCounter;`,
  },
];

const message: readonly Change[] = [
  {
    file: 'replica/peers/messages.ts',
    find: '| SampleReply;',
    replace: "| SampleReply | { readonly kind: 'greeting' };",
  },
  {
    file: 'replica/peers/wire.ts',
    find: 'sampleRequest: {',
    replace:
      "greeting: { code: 99, encode: () => [encodeHeader(0, 0, [])], decode: () => ({ kind: 'greeting' }) }, sampleRequest: {",
  },
  {
    file: 'replica/peers/peer-guard.ts',
    find: "case 'sampleRequest':",
    replace: "case 'greeting': case 'sampleRequest':",
  },
  {
    file: 'replica/assembly/peer-events.ts',
    find: "case 'sampleRequest':",
    replace: "case 'greeting': return; case 'sampleRequest':",
  },
  {
    file: 'replica/assembly/peer-events.ts',
    find: 'import { decodeSnapshotMessage }',
    replace: "import { sendMessage } from '../peers/wire.ts'; import { decodeSnapshotMessage }",
  },
  {
    file: 'replica/assembly/peer-events.ts',
    find: "this.#loop.step({ kind: 'linkUp', peer });",
    replace: `if (protocolMax >= ${NEXT_VERSION}) sendMessage(this.#context, peer, { kind: 'greeting' });
      this.#loop.step({ kind: 'linkUp', peer });`,
  },
  {
    file: 'replica/assembly/peer-events.ts',
    find: 'readonly #guard:',
    replace: 'readonly #context: ReplicaContext; readonly #guard:',
  },
  {
    file: 'replica/assembly/peer-events.ts',
    find: 'this.#loop = loop;',
    replace: 'this.#context = context; this.#loop = loop;',
  },
];

export const nextRelease: readonly Change[] = [...version, ...operation, ...rule, ...message];

/** Copies this project to `folder`, with the source of the next release. */
export function writeNextRelease(folder: string): void {
  const parts = [
    'src',
    'scripts',
    // The transcripts that the player uses as lessons.
    'test/raft/transcripts',
    'bin',
    'package.json',
    'package-lock.json',
    'tsconfig.json',
    'tsconfig.build.json',
    'tsconfig.types.json',
  ];
  for (const part of parts) copyTree(join(root, part), join(folder, part));
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  const file = join(folder, 'package.json');
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), version: PROGRAM_VERSION }));
  for (const [file, text] of changed('the next release', nextRelease)) writeFileSync(join(folder, 'src', file), text);
}

/** Like `writeNextRelease`, but also builds the copy. Its binary is `bin/raftkv.js` in `folder`. */
export async function buildNextRelease(folder: string): Promise<void> {
  writeNextRelease(folder);
  await promisify(execFile)('npm', ['run', 'build'], { cwd: folder });
}
