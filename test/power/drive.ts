import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { lstatSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';

/** Runs a shell script with `args` as $1, $2, and so on. */
export function sh(script: string, ...args: string[]): string {
  return execFileSync('sh', ['-ec', script, 'sh', ...args], { encoding: 'utf8', stdio: 'pipe' }).trim();
}

/** The smallest XFS has 300 MB. */
const IMAGE_SIZE = '400M';
/** Writeback comes in bursts, so a copy that it disturbed soon succeeds. */
const COPY_ATTEMPTS_MAX = 100;

/** The mode, owner and content hash of everything in a directory, by path. */
export type Listing = ReadonlyMap<string, string>;

function list(root: string): Listing {
  const walk = (name: string): [string, string][] => {
    const path = join(root, name);
    const stats = lstatSync(path);
    const content = stats.isFile() ? readFileSync(path) : stats.isSymbolicLink() ? readlinkSync(path) : '';
    const hash = createHash('sha1').update(content).digest('hex');
    // A lock ends with its process, so it is not synced.
    const children = stats.isDirectory() ? readdirSync(path).filter((child) => child !== 'LOCK') : [];
    const description = `${stats.mode} ${stats.uid}:${stats.gid} ${hash}`;
    return [[name, description], ...children.flatMap((child) => walk(join(name, child)))];
  };
  return new Map(walk('.'));
}

/**
 * A file system on a loop device. Its image has only what the kernel has written to the device, so a copy of the image
 * is what a power cut would leave. The mounts and loop devices end with the caller's mount namespace.
 */
export class Drive {
  readonly path: string;
  readonly #mount: string;

  constructor(path: string, fileSystem: string) {
    this.path = path;
    // XFS refuses to mount a copy next to its original, and ext4 would initialize itself in the background.
    this.#mount = `mount -o loop,noatime,${fileSystem === 'xfs' ? 'nouuid' : 'noinit_itable'}`;
    const mkfs = fileSystem === 'xfs' ? 'mkfs.xfs' : 'mkfs.ext4 -T default';
    sh(`mkdir "$1" "$1.cut"; truncate -s ${IMAGE_SIZE} "$1.img"; ${mkfs} -q "$1.img"`, path);
    // Zeros that mkfs has written would slow down every copy.
    sh(`fallocate --dig-holes "$1.img"; ${this.#mount} "$1.img" "$1"`, path);
  }

  sync(): void {
    sh('sync -f "$1"', this.path);
  }

  /** Commits the journal, as another program's sync does. This exposes unsynced files, but hides unsynced names. */
  syncUnrelatedFile(): void {
    writeFileSync(join(this.path, 'unrelated'), 'x', { flag: 'a', flush: true });
  }

  list(): Listing {
    return list(this.path);
  }

  /** Lists what a power cut would leave now, without disturbing the mounted file system. */
  listAfterCut(): Listing {
    this.#copyImage();
    sh(`${this.#mount} "$1.copy" "$1.cut"`, this.path);
    const listing = list(`${this.path}.cut`);
    sh('umount "$1.cut"; rm "$1.copy"', this.path);
    return listing;
  }

  /** Cuts the power, and mounts what is left. No process may be using the drive. */
  cut(): void {
    this.#copyImage();
    sh(`umount "$1"; mv "$1.copy" "$1.img"; ${this.#mount} "$1.img" "$1"`, this.path);
  }

  /** A copy that overlaps a write could show a state that the device never had. */
  #copyImage(): void {
    const device = basename(sh('findmnt -no SOURCE "$1"', this.path));
    const read = (name: string) => readFileSync(`/sys/block/${device}/${name}`, 'utf8');
    for (let attempt = 0; attempt < COPY_ATTEMPTS_MAX; attempt++) {
      const before = read('stat');
      sh('cp --sparse=always "$1.img" "$1.copy"', this.path);
      if (!/[1-9]/.test(read('inflight')) && read('stat') === before) return;
    }
    throw new Error(`${device} never stopped writing`);
  }
}

export interface Outcome {
  readonly name: string;
  readonly cuts: number;
  /** How many acknowledged writes or changed paths had to survive. */
  readonly checked: number;
  readonly lost: number;
  readonly firstLost: string | undefined;
}

export function outcomeOf(name: string, cuts: number, checked: number, lost: readonly string[]): Outcome {
  return { name, cuts, checked, lost: lost.length, firstLost: lost[0] };
}

function differences(a: Listing, b: Listing): string[] {
  return [...new Set([...a.keys(), ...b.keys()])].filter((name) => name !== 'unrelated' && a.get(name) !== b.get(name));
}

/**
 * Cuts the power after `change`, with and without an unrelated sync. If the change was killed, a file may still have
 * its old content, and staged files do not count.
 */
export async function cutAfter(drive: Drive, name: string, change: () => unknown, isKilled = false): Promise<Outcome> {
  drive.sync();
  const before = drive.list();
  await change();
  const first = drive.listAfterCut();
  const expected = drive.list();
  drive.syncUnrelatedFile();
  const lost = [first, drive.listAfterCut()].flatMap((found) => {
    const isAllowed = (path: string) => /\.(raftkv-tmp|new)$/.test(path) || found.get(path) === before.get(path);
    return differences(expected, found).filter((path) => !(isKilled && isAllowed(path)));
  });
  return outcomeOf(name, 2, differences(before, expected).length, [...new Set(lost)]);
}

/** Any process on the machine can hide a loss by running `sync`, but hardly this many times in a row. */
const CONTROL_ATTEMPTS_MAX = 5;

/** Repeats a control until it has lost data. */
export async function runControl(control: () => Promise<Outcome>): Promise<Outcome> {
  for (let attempt = 1; ; attempt++) {
    const outcome = await control();
    if (outcome.lost > 0 || attempt === CONTROL_ATTEMPTS_MAX) return outcome;
  }
}

export interface Report {
  readonly outcomes: readonly Outcome[];
  readonly control: Outcome;
}
