/** Everything that raftkv does differently depending on the operating system. */
export interface Platform {
  /**
   * How writes are made durable. `dataSync`: the file is opened with O_DSYNC. `sync`: each write is followed by an
   * fsync. macOS has O_DSYNC too, but it only reaches the drive's cache, which is lost on power failure. Node.js
   * implements fsync there with F_FULLFSYNC, which flushes that cache.
   */
  readonly syncMethod: 'dataSync' | 'sync';
  /** How to open a directory in order to sync it. Windows flushes only handles that have write access. */
  readonly directorySyncFlags: 'r' | 'r+';
  /**
   * Errors that mean a directory cannot be synced at all, and are ignored. Windows may deny write access to a directory
   * in which the user can create subdirectories, such as `C:\`, and not all of its file systems can flush one.
   */
  readonly unsyncableDirectoryErrors: readonly string[];
  /** Where to find out whether a local process is alive, and when it started. */
  readonly processInfoSource: 'proc' | 'sysctl' | 'nothing';
  /** Where to read this process's open file limit. */
  readonly openFilesLimitSource: 'proc' | 'shell' | 'nothing';
  /**
   * Whether /proc/self/fd provides a path for each open descriptor. If so, a file inside an open directory can be
   * opened even after the directory has been renamed or replaced.
   */
  readonly hasDescriptorPaths: boolean;
}

/** Assumes only what POSIX guarantees. */
const UNIX: Platform = {
  syncMethod: 'sync',
  directorySyncFlags: 'r',
  unsyncableDirectoryErrors: [],
  processInfoSource: 'nothing',
  openFilesLimitSource: 'shell',
  hasDescriptorPaths: false,
};
const LINUX: Platform = {
  ...UNIX,
  syncMethod: 'dataSync',
  processInfoSource: 'proc',
  openFilesLimitSource: 'proc',
  hasDescriptorPaths: true,
};
const MACOS: Platform = { ...UNIX, processInfoSource: 'sysctl' };
const WINDOWS: Platform = {
  syncMethod: 'sync',
  directorySyncFlags: 'r+',
  // Node.js reports ERROR_INVALID_FUNCTION as EISDIR.
  unsyncableDirectoryErrors: ['EPERM', 'EISDIR', 'ENOTSUP'],
  processInfoSource: 'nothing',
  openFilesLimitSource: 'nothing',
  hasDescriptorPaths: false,
};

/** @param name a value of `process.platform` */
export function platformOf(name: NodeJS.Platform): Platform {
  if (name === 'linux') return LINUX;
  if (name === 'win32') return WINDOWS;
  return name === 'darwin' ? MACOS : UNIX;
}

export const thisPlatform = platformOf(process.platform);
