import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { vi } from 'vitest';
import { copyLog } from '../../../../src/archive/log-copier.ts';
import { NO_SURVEY, type Source } from '../../../../src/archive/source.ts';
import { ArchiveWriter } from '../../../../src/archive/writer.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { RaftkvError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import * as membersClient from '../../../../src/cli/admin/members-client.ts';
import * as clusterSource from '../../../../src/cli/history/cluster-source.ts';
import { fileDisk } from '../../../../src/storage/disk/disk.ts';
import { START_MS } from '../../../kv/harness.ts';
import { runCommandInProcess } from '../../../support/command-in-process.ts';
import { blockingDisk } from './blocking-disk.ts';
import { MemoryNode } from './memory-node.ts';

/** Real commands and real archive files around a `MemoryNode`. It replaces the admin port and the clock. */
export class World {
  readonly directory = mkdtempSync(join(tmpdir(), 'raftkv-world-'));
  readonly archive = join(this.directory, 'archive');
  readonly #config = join(this.directory, 'cluster.json');
  nowMs = START_MS;
  node: MemoryNode;
  isUp = true;
  #names = 0;
  readonly #originalDisk = { ...fileDisk };
  readonly #source: Source = {
    survey: async () =>
      this.isUp ? { ...NO_SURVEY, clusterId: this.node.files.clusterId, nodes: [this.node.asSource()] } : NO_SURVEY,
  };

  constructor() {
    const { createMembersClient } = membersClient;
    Object.assign(fileDisk, blockingDisk);
    vi.spyOn(Date, 'now').mockImplementation(() => this.nowMs);
    vi.spyOn(clusterSource, 'createClusterSource').mockReturnValue(this.#source);
    vi.spyOn(membersClient, 'createMembersClient').mockImplementation((...args) =>
      Object.assign(createMembersClient(...args), { check: async () => this.node.check() }),
    );
    const nodes = [{ id: 1, host: '127.0.0.1', clientPort: 11211, peerPort: 12211, adminPort: 13211 }];
    writeFileSync(this.#config, JSON.stringify({ cluster: 'test', nodes, archive: { dir: this.archive } }));
    mkdirSync(this.archive);
    this.node = this.newEmptyNode();
  }

  close(): void {
    Object.assign(fileDisk, this.#originalDisk);
    vi.clearAllMocks();
    vi.restoreAllMocks();
    rmSync(this.directory, { recursive: true });
  }

  /** The running cluster's folder. */
  get folder(): string {
    return join(this.archive, this.node.files.clusterId);
  }

  newClusterId(): string {
    // The order of the names must not reveal the order of the clusters.
    return String((++this.#names * 37) % 101).padStart(32, 'a');
  }

  newEmptyNode(): MemoryNode {
    return new MemoryNode({ clusterId: this.newClusterId(), snapshot: null, log: [] });
  }

  /** Archives all entries so far. Returns false if the archiver refuses to, as after a rollback. */
  async runArchiver({ addsBase = false, bytesMax = 2 ** 30 } = {}): Promise<boolean> {
    const cluster = { clusterName: 'test', clusterId: this.node.files.clusterId };
    const retention = { keepDays: 7, bytesMax };
    const writer = await ArchiveWriter.open({ disk: fileDisk, folder: this.folder, cluster, retention });
    const done = new AbortController();
    const { signal } = done;
    const onFrame = () => {
      if (writer.position?.index === this.node.state.appliedIndex) done.abort();
    };
    try {
      await copyLog({ source: this.#source, writer, clock: systemClock, logger: silentLogger, signal, onFrame });
      if (addsBase) await writer.addBase(await writer.stageBase(this.node.asSource().downloadSnapshot('new', signal)));
      await writer.prune();
      return true;
    } catch (error) {
      if (error instanceof RaftkvError && ['DIVERGED', 'PEER_UNREACHABLE'].includes(error.code)) return false;
      throw error;
    } finally {
      await writer.close();
    }
  }

  /** What the guide says to do after a rollback. */
  setFolderAside(): void {
    if (existsSync(this.folder)) renameSync(this.folder, `${this.folder}.old${++this.#names}`);
  }

  command(...args: string[]) {
    // Nothing runs in the background, so `archive status` need not wait for the archiver.
    let monotonicMs = 0;
    const clock = args[1] === 'status' ? vi.spyOn(performance, 'now') : null;
    clock?.mockImplementation(() => (monotonicMs += 60_000));
    return runCommandInProcess([...args, '--config', this.#config]).finally(() => clock?.mockRestore());
  }

  async exportAt(at: number | 'latest', ...flags: string[]) {
    const result = await this.command('export', '--at', at === 'latest' ? at : new Date(at).toISOString(), ...flags);
    const lines = result.stdout.split('\n').filter((line) => line !== '');
    return { ...result, items: Object.fromEntries(lines.map((line) => JSON.parse(line)).map((i) => [i.key, i.value])) };
  }
}
