import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import type { ArchiveReport } from '../../../../src/cli/commands/archive/report.ts';
import { readBackup } from '../../../../src/cli/history/backup-file.ts';
import { Op } from '../../../../src/kv/operations/operations.ts';
import { copyTree } from '../../../support/copy-tree.ts';
import { Random } from '../../../support/random.ts';
import { MemoryNode, type NodeFiles, type Snapshot } from './memory-node.ts';
import { World } from './world.ts';

/** The backup guide's guarantees, checked on random histories against what a client read after every step. */

const KEYS = ['a', 'b', 'c'];
const VALUES = ['x', 'y', 'z'];
const STEP_MS = 1_000;

interface Read {
  readonly timeMs: number;
  readonly items: Record<string, string | undefined>;
  readonly clusterId: string;
  /** Whether the node's disk was later rolled back to an earlier time. */
  isAbandoned: boolean;
}

class RandomHistory {
  readonly world = new World();
  readonly copy = join(this.world.directory, 'copy');
  readonly reads: Read[] = [];
  readonly steps: string[] = [];
  readonly random: Random;
  #backup: Snapshot | null = null;
  #volume: { readonly files: NodeFiles; readonly timeMs: number } | null = null;

  constructor(seed: number) {
    this.random = new Random(seed);
    mkdirSync(this.copy);
  }

  async run(): Promise<void> {
    const { world, random } = this;
    // Each history leaves out some kinds of events, so that the others occur in longer sequences.
    const events = Object.entries(this.#events).filter(([name]) => name === 'archive' || random.chance(0.7));
    this.#read();
    for (let steps = random.between(8, 36); steps > 0; steps--) {
      const [name, event] = random.chance(0.45) ? (['write', () => this.#write()] as const) : random.pick(events);
      world.nowMs += STEP_MS;
      this.steps.push(`${world.nowMs} ${name}`);
      await event();
      this.#read();
    }
    if (random.chance(0.6)) await world.runArchiver();
    if (random.chance(0.5)) this.#events.copy();
    if (random.chance(0.5)) this.#damageCopy();
  }

  readonly #events = {
    archive: () => this.world.runArchiver(),
    addBase: () => this.world.runArchiver({ addsBase: true }),
    prune: () => this.world.runArchiver({ addsBase: true, bytesMax: this.random.between(1, 3_000) }),
    compact: () => this.world.node.compact(),
    backUpOrRestore: () => {
      if (this.#backup === null) this.#backup = this.world.node.backUp();
      else this.#replaceCluster(MemoryNode.restore(this.#backup, this.world.newClusterId()));
    },
    loseDisks: () => this.random.chance(0.5) && this.#replaceCluster(this.world.newEmptyNode()),
    saveVolumeOrRollBack: () => this.#saveVolumeOrRollBack(),
    repairArchiver: () => this.#archiveEverything(),
    copy: () => {
      rmSync(this.copy, { recursive: true });
      copyTree(this.world.archive, this.copy);
    },
  };

  #write(): void {
    const { random, world } = this;
    const key = random.pick(KEYS);
    if (random.chance(0.2)) world.node.write({ op: Op.delete, key });
    else world.node.write({ op: Op.set, key, value: random.pick(VALUES), exptime: random.pick([0, 0, 0, 3]) });
  }

  #read(): void {
    const { node, nowMs } = this.world;
    const items = Object.fromEntries(KEYS.map((key) => [key, node.read(key)]));
    this.reads.push({ timeMs: nowMs, items, clusterId: node.files.clusterId, isAbandoned: false });
  }

  #replaceCluster(node: MemoryNode): void {
    this.world.node = node;
    this.#volume = null;
  }

  async #archiveEverything(): Promise<void> {
    if (await this.world.runArchiver()) return;
    this.world.setFolderAside();
    await this.world.runArchiver();
  }

  async #saveVolumeOrRollBack(): Promise<void> {
    if (this.#volume === null) {
      this.#volume = { files: this.world.node.files, timeMs: this.world.nowMs };
      return;
    }
    // Writes that are rolled back before they are archived leave no trace for any command to find.
    await this.#archiveEverything();
    for (const read of this.reads) read.isAbandoned ||= read.timeMs > this.#volume.timeMs;
    this.world.node = new MemoryNode(this.#volume.files);
  }

  #damageCopy(): void {
    const names = readdirSync(this.copy, { recursive: true, encoding: 'utf8' });
    const files = names.filter((name) => /\.(log|open|snapshot)$/.test(name)).sort();
    if (files.length === 0) return;
    const path = join(this.copy, this.random.pick(files));
    const bytes = readFileSync(path);
    const at = this.random.below(bytes.length);
    const kind = this.random.pick(['remove', 'truncate', 'flip', 'flip']);
    this.steps.push(`${kind} ${path} at byte ${at}`);
    bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
    if (kind === 'remove') rmSync(path);
    else writeFileSync(path, kind === 'truncate' ? bytes.subarray(0, at) : bytes);
  }
}

/** Returns the items that a cluster restored from a backup of that moment would serve. */
async function backUpAt(world: World, timeMs: number, ...flags: string[]) {
  const file = join(world.directory, 'backup');
  rmSync(file, { force: true });
  const result = await world.command('snapshot', 'save', file, '--at', new Date(timeMs).toISOString(), ...flags);
  const entries = result.code === 0 ? [...(await readBackup(file)).state.entries()] : [];
  const live = entries.filter(([, { expiresAtMs }]) => expiresAtMs > timeMs);
  return { ...result, items: Object.fromEntries(live.map(([key, { value }]) => [key, value])) };
}

/** Returns the number of commands that succeeded. */
async function checkMoments({ world, random, reads, copy }: RandomHistory): Promise<number> {
  let successes = 0;
  for (let i = 0; i < 5; i++) {
    const { timeMs, items, isAbandoned } = random.pick(reads);
    // A stale or damaged copy may have no trace of a rollback.
    const flags = !isAbandoned && random.chance(0.3) ? ['--archive', copy] : [];
    world.isUp = random.chance(0.7);
    const result = await (i === 0 ? backUpAt(world, timeMs, ...flags) : world.exportAt(timeMs, ...flags));
    if (result.code === 0) {
      expect(result.items, `wrong items at ${timeMs}: ${result.stderr}`).toEqual(items);
      successes++;
    } else expect(result.stderr, 'no hint').toMatch(/history reaches|restorable|--archive|--offline|raftkv changes/);
  }
  world.isUp = true;
  const latest = await world.command('snapshot', 'save', '--at', 'latest', join(world.directory, 'latest'));
  if (latest.code === 0) {
    const { state } = await readBackup(join(world.directory, 'latest'));
    expect(state.hash(), 'wrong latest state').toBe(world.node.state.hash());
  }
  return successes;
}

/** Returns the number of checks that succeeded. */
async function checkChecks(history: RandomHistory): Promise<number> {
  const { world, random, reads, copy } = history;
  let successes = 0;
  for (const check of ['status', 'verify']) {
    const directory = random.pick([world.archive, copy]);
    world.isUp = check === 'status' || random.chance(0.7);
    const { code, stdout } = await world.command('archive', check, '--archive', directory, '--json');
    if (code !== 0) continue;
    successes++;
    const report: ArchiveReport = JSON.parse(stdout);
    const { lastIndex = 0, lastTimeMs = 0 } = report.ranges.at(-1) ?? {};
    if (world.isUp) expect(report.clusterId, `${check} passed for another cluster`).toBe(world.node.files.clusterId);
    // Nodes that have compacted their logs beyond the archive's end have nothing to compare it with.
    if (world.isUp && (check === 'status' || lastIndex >= (world.node.files.snapshot?.index ?? 0))) {
      const last = reads.find(({ timeMs }) => timeMs === lastTimeMs);
      expect(last?.isAbandoned && last.clusterId === report.clusterId, `${check} passed after a rollback`).toBe(false);
    }
    world.isUp = false;
    await checkRanges(history, report, check);
  }
  return successes;
}

async function checkRanges({ world, random, reads }: RandomHistory, report: ArchiveReport, check: string) {
  expect(report.ranges).not.toEqual([]);
  const firstWriteMs = reads.find(({ clusterId }) => clusterId === report.clusterId)?.timeMs ?? 0;
  for (const { firstTimeMs, lastTimeMs } of report.ranges) {
    const inside = reads.filter(({ timeMs }) => (firstTimeMs || firstWriteMs) <= timeMs && timeMs <= lastTimeMs);
    for (const read of new Set([...inside.slice(0, 1), random.pick(inside), ...inside.slice(-1)])) {
      const { code, stderr, items } = await world.exportAt(read.timeMs, '--archive', report.folder);
      expect(code, `${check} passed, but the restore failed: ${stderr}`).toBe(0);
      // Abandoned writes are in the folder that was set aside, which may not be this one.
      if (!read.isAbandoned) expect(items, `${check} passed, but wrong items at ${read.timeMs}`).toEqual(read.items);
    }
  }
}

export function testPromises(histories: number): void {
  it.each([
    ['--at returns what a client read at that time, or fails and says where to look', checkMoments, 2],
    ['if a check succeeds, the directory alone restores the ranges that it reports', checkChecks, 0.5],
  ])('%s', async (_, check, successesPerHistoryMin) => {
    const failures: string[] = [];
    let successes = 0;
    for (let seed = 1; seed <= histories; seed++) {
      const history = new RandomHistory(seed);
      try {
        await history.run();
        successes += await check(history);
      } catch (error) {
        failures.push(`seed ${seed}: ${error}\n${history.steps.join(', ')}`);
      } finally {
        history.world.close();
      }
    }
    expect(failures.length, failures.slice(0, 3).join('\n\n')).toBe(0);
    // Commands that always fail would keep both promises.
    expect(successes).toBeGreaterThan(successesPerHistoryMin * histories);
  });
}
