import { RaftkvError } from './errors.ts';

/** All that raftkv does in another way on another operating system. */
export interface Platform {
  /**
   * How a write becomes durable. `dataSync`: by itself, because its descriptor was opened with O_DSYNC. `sync`: by a
   * sync after it. macOS has O_DSYNC too, but its writes end in the cache of the drive, which a power failure empties.
   * Node's sync uses F_FULLFSYNC there, which waits until the cache was written.
   */
  readonly durableBy: 'dataSync' | 'sync';
  /** What tells whether a process of this machine is alive, and since when. */
  readonly processesBy: 'proc' | 'sysctl' | 'nothing';
  /** What tells how many files this process may open. */
  readonly openFilesLimitSource: 'proc' | 'shell';
  /**
   * Whether /proc/self/fd has a path for each open file. A file below an open folder can then be opened although the
   * folder's own path may lead elsewhere by now.
   */
  readonly hasDescriptorPaths: boolean;
}

const LINUX: Platform = {
  durableBy: 'dataSync',
  processesBy: 'proc',
  openFilesLimitSource: 'proc',
  hasDescriptorPaths: true,
};
const MACOS: Platform = {
  durableBy: 'sync',
  processesBy: 'sysctl',
  openFilesLimitSource: 'shell',
  hasDescriptorPaths: false,
};
/** Assumes nothing that POSIX does not promise. */
const OTHER_UNIX: Platform = { ...MACOS, processesBy: 'nothing' };

/** @param name as in `process.platform` */
export function platformOf(name: NodeJS.Platform): Platform {
  if (name === 'linux') return LINUX;
  return name === 'darwin' ? MACOS : OTHER_UNIX;
}

export const thisPlatform = platformOf(process.platform);

/**
 * Windows has no signals to stop a node with, and cannot make the name of a file durable.
 * @throws RaftkvError PLATFORM_UNSUPPORTED
 */
export function refuseWindows(name: NodeJS.Platform): void {
  if (name !== 'win32') return;
  throw new RaftkvError('PLATFORM_UNSUPPORTED', 'on Windows it runs only in WSL, the Windows Subsystem for Linux');
}
