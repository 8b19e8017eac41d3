import { RaftkvError } from './errors.ts';

/** Everything that raftkv does differently depending on the operating system. */
export interface Platform {
  /**
   * How writes are made durable. `dataSync`: the file is opened with O_DSYNC. `sync`: each write is followed by an
   * fsync. macOS has O_DSYNC too, but it only reaches the drive's cache, which is lost on power failure. Node.js
   * implements fsync there with F_FULLFSYNC, which flushes that cache.
   */
  readonly syncMethod: 'dataSync' | 'sync';
  /** Where to find out whether a local process is alive, and when it started. */
  readonly processInfoSource: 'proc' | 'sysctl' | 'nothing';
  /** Where to read this process's open file limit. */
  readonly openFilesLimitSource: 'proc' | 'shell';
  /**
   * Whether /proc/self/fd provides a path for each open descriptor. If so, a file inside an open directory can be
   * opened even after the directory has been renamed or replaced.
   */
  readonly hasDescriptorPaths: boolean;
}

const LINUX: Platform = {
  syncMethod: 'dataSync',
  processInfoSource: 'proc',
  openFilesLimitSource: 'proc',
  hasDescriptorPaths: true,
};
const MACOS: Platform = {
  syncMethod: 'sync',
  processInfoSource: 'sysctl',
  openFilesLimitSource: 'shell',
  hasDescriptorPaths: false,
};
/** Assumes only what POSIX guarantees. */
const OTHER_UNIX: Platform = { ...MACOS, processInfoSource: 'nothing' };

/** @param name a value of `process.platform` */
export function platformOf(name: NodeJS.Platform): Platform {
  if (name === 'linux') return LINUX;
  return name === 'darwin' ? MACOS : OTHER_UNIX;
}

export const thisPlatform = platformOf(process.platform);

/**
 * Fails on native Windows, which has no signals for stopping a node and cannot make directory entries durable.
 * @throws RaftkvError PLATFORM_UNSUPPORTED
 */
export function rejectWindows(name: NodeJS.Platform): void {
  if (name !== 'win32') return;
  throw new RaftkvError('PLATFORM_UNSUPPORTED', 'on Windows it runs only in WSL, the Windows Subsystem for Linux');
}
