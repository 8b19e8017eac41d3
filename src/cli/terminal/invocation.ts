/** What one run of the CLI knows beyond its options. `runCommandLine` adds it to the command's options. */
export interface Invocation {
  /** Set if the user chose a file. */
  readonly config?: string | undefined;
  /** Whether `config` comes from the command line, and not from a variable. */
  readonly hasConfigOption?: boolean;
  readonly isJson?: boolean;
  /**
   * Set for the commands whose exit code 1 is a result: the no of `cli`, or the code of the command that `lock` ran.
   */
  readonly hasDetailedExitCodes?: boolean;
  /** Set for a `cli` whose exit code may become that of an enclosing `raftkv lock`; see `exitCodeUnderLock`. */
  readonly isUnderLock?: boolean;
  /** The number of arguments after the first `--`, which Commander does not report. Undefined without one. */
  readonly literalArgumentCount?: number | undefined;
  /** Whether the command connects with a URL, and takes its certificates from variables. */
  usesUrl?: boolean;
}

let owner: Invocation = {};

/**
 * Makes the standard streams follow `invocation` until the process exits: a node keeps logging, and a write can fail,
 * after the command has returned. Only an entry point calls this, so commands that share a process, as in tests, cannot
 * affect each other.
 */
export function setProcessInvocation(invocation: Invocation): void {
  owner = invocation;
}

/** Only for code that handles the standard streams. A command uses the invocation in its options. */
export function processInvocation(): Invocation {
  return owner;
}
