/**
 * Calls from the soak's main process to its client processes. The main process decides what each client does and
 * records the times, so all events share one clock, and killing a client loses no record.
 */

/**
 * `failed` promises that nothing has changed. After `unknown`, the call may take effect at any later time, or never.
 */
export type Outcome<Result> =
  | { readonly status: 'ok'; readonly result: Result }
  | { readonly status: 'failed' | 'unknown'; readonly code: string; readonly message: string };

export type Handlers = Record<string, (...args: never[]) => Promise<unknown>>;

interface CallMessage {
  readonly id: number;
  readonly name: string;
  readonly args: never[];
}

export interface ReturnMessage {
  readonly id: number;
  readonly outcome: Outcome<unknown>;
}

export interface ClientSettings {
  /** The cluster's directory, with `certs` and each user's password file. */
  readonly folder: string;
  readonly nodes: readonly { readonly clientPort: number; readonly httpPort: number }[];
  readonly touchAfter: number;
  readonly holdsEphemeralKeys?: boolean;
  readonly seed: number;
}

const counts = new Map<string, number>();

/** Counts something for the report that only the client process sees. */
export function count(what: string, by = 1): void {
  counts.set(what, (counts.get(what) ?? 0) + by);
}

export type CommonHandlers = typeof commonHandlers;
export const commonHandlers = {
  memory: async () => process.memoryUsage(),
  async takeCounts() {
    const taken = [...counts];
    counts.clear();
    return taken;
  },
};

/** The operations that the library, the memcached protocol and the HTTP API have in common. */
export type ItemHandlers = {
  get(key: string): Promise<{ readonly value: string; readonly version: string } | null>;
  set(key: string, value: string): Promise<boolean>;
  add(key: string, value: string): Promise<boolean>;
  cas(key: string, value: string, version: string): Promise<boolean>;
  delete(key: string): Promise<boolean>;
  /** Adds 1 and returns the new value, or null if the counter is missing. */
  incr(key: string): Promise<string | null>;
};

const CODES_WITHOUT_EFFECT = ['NOT_DONE', 'ACCESS_REFUSED', 'QUOTA_EXCEEDED', 'REQUEST_REFUSED', 'REQUEST_INVALID'];

/** An error's code describes only the last attempt, so a client that has retried sets `mayHaveEffect`. */
export function isWithoutEffect(error: unknown): boolean {
  const { code, mayHaveEffect = false } = Object(error);
  return CODES_WITHOUT_EFFECT.includes(code) && !mayHaveEffect;
}

function outcomeOfError(error: unknown): Outcome<never> {
  const code = String(Object(error).code ?? 'UNEXPECTED');
  return { status: isWithoutEffect(error) ? 'failed' : 'unknown', code, message: String(error) };
}

export function readClientSettings(): ClientSettings {
  return JSON.parse(process.argv[2] ?? '') as ClientSettings;
}

/** Answers the main process until it exits. */
export function serveCalls(handlers: Handlers): void {
  process.on('disconnect', () => process.exit());
  process.on('message', async ({ id, name, args }: CallMessage) => {
    const handler = handlers[name];
    if (handler === undefined) throw new Error(`there is no handler ${name}`);
    const outcome = await handler(...args).then(
      (result): Outcome<unknown> => ({ status: 'ok', result }),
      outcomeOfError,
    );
    process.send?.({ id, outcome } satisfies ReturnMessage);
  });
}
