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
   * Errors of a directory sync that are ignored. Windows denies write access to `C:\`, for example, or while another
   * process has the directory open without sharing it, and not all of its file systems can flush a directory.
   */
  readonly unsyncableDirectoryErrors: readonly string[];
  /** Where to find out whether a local process is alive, and when it started. */
  readonly processInfoSource: 'proc' | 'sysctl' | 'markers' | 'nothing';
  /** Where to read this process's open file limit. */
  readonly openFilesLimitSource: 'proc' | 'shell' | 'nothing';
  /**
   * Whether /proc/self/fd provides a path for each open descriptor. If so, a file inside an open directory can be
   * opened even after the directory has been renamed or replaced.
   */
  readonly hasDescriptorPaths: boolean;
  /** Whether a Unix socket can have a name that is not in the file system. */
  readonly hasAbstractSockets: boolean;
  /** Errors that may only mean that another process has a file open for a moment. */
  readonly busyFileErrors: readonly string[];
  /** Whether a file's mode controls who can read it. On Windows, files inherit their directory's ACL instead. */
  readonly hasFileModes: boolean;
  /**
   * Whether processes can send signals. On Windows, sending one kills the target outright, and the signals that a
   * process receives are console events: Ctrl-C is SIGINT, Ctrl-Break is SIGBREAK, and closing the window is SIGHUP.
   */
  readonly canSendSignals: boolean;
  /** Whether a child process is killed when its parent exits, without a chance to clean up, unless it is detached. */
  readonly killsChildrenOnExit: boolean;
  /** Whether timers are accurate to about a millisecond. On Windows, they fire on a tick of about 16 ms. */
  readonly hasPreciseTimers: boolean;
  /** How much longer than requested a listen backlog can get. */
  readonly backlogFactor: number;
  /** Whether a terminal accepts UTF-8 on its descriptor. A Windows console needs `process.stdout` to translate it. */
  readonly hasByteTerminals: boolean;
  /** How much of a line a terminal is sure to keep while it does the line editing itself. It drops the rest. */
  readonly terminalLineBytesMax: number;
  /** The syntax of the commands that messages suggest. */
  readonly shell: 'posix' | 'powershell';
  readonly hostsFile: string;
  /** The environment variable that sets the temporary directory. */
  readonly temporaryDirectoryVariable: string;
}

/** Assumes only what POSIX guarantees. */
const UNIX: Platform = {
  syncMethod: 'sync',
  directorySyncFlags: 'r',
  unsyncableDirectoryErrors: [],
  processInfoSource: 'nothing',
  openFilesLimitSource: 'shell',
  hasDescriptorPaths: false,
  hasAbstractSockets: false,
  busyFileErrors: [],
  hasFileModes: true,
  canSendSignals: true,
  killsChildrenOnExit: false,
  hasPreciseTimers: true,
  backlogFactor: 1.5,
  hasByteTerminals: true,
  terminalLineBytesMax: 1_000,
  shell: 'posix',
  hostsFile: '/etc/hosts',
  temporaryDirectoryVariable: 'TMPDIR',
};
const LINUX: Platform = {
  ...UNIX,
  syncMethod: 'dataSync',
  processInfoSource: 'proc',
  openFilesLimitSource: 'proc',
  hasDescriptorPaths: true,
  hasAbstractSockets: true,
  backlogFactor: 1,
  terminalLineBytesMax: 4_095,
};
const MACOS: Platform = { ...UNIX, processInfoSource: 'sysctl' };
const WINDOWS: Platform = {
  syncMethod: 'sync',
  directorySyncFlags: 'r+',
  // Node.js reports ERROR_INVALID_FUNCTION as EISDIR.
  unsyncableDirectoryErrors: ['EPERM', 'EBUSY', 'EISDIR', 'ENOTSUP'],
  processInfoSource: 'markers',
  openFilesLimitSource: 'nothing',
  hasDescriptorPaths: false,
  hasAbstractSockets: false,
  // A deleted file may stay in its directory until it is closed, hence ENOTEMPTY.
  busyFileErrors: ['EPERM', 'EBUSY', 'ENOTEMPTY'],
  hasFileModes: false,
  canSendSignals: false,
  killsChildrenOnExit: true,
  hasPreciseTimers: false,
  backlogFactor: 1,
  hasByteTerminals: false,
  terminalLineBytesMax: 1_000,
  shell: 'powershell',
  // Read on demand, because Deno needs a permission for each environment variable.
  get hostsFile() {
    return `${process.env['SystemRoot'] ?? 'C:\\Windows'}\\System32\\drivers\\etc\\hosts`;
  },
  temporaryDirectoryVariable: 'TEMP',
};

/** @param name a value of `process.platform` */
export function platformOf(name: NodeJS.Platform): Platform {
  if (name === 'linux') return LINUX;
  if (name === 'win32') return WINDOWS;
  return name === 'darwin' ? MACOS : UNIX;
}

export const thisPlatform = platformOf(process.platform);
