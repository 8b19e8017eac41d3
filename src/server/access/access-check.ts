import type { Failure } from '../../replica/failure.ts';
import { type Command, type CommandSpec, commandSpecOf } from '../../requests/commands.ts';
import type { ClusterAccess } from './cluster-access.ts';

interface CheckedConnection {
  readonly traffic: { readonly receivedBytes: number };
  /** Where the current request ends, in bytes since the connection was opened. */
  readonly requestEndOffset: number;
  readonly serveSoon: () => void;
}

/**
 * Holds back the requests of one connection while the node may have missed a withdrawal of access. Otherwise, a write
 * that a removed user sends to a paused or partitioned node would take effect when the node returns.
 */
export class AccessCheck {
  /** Whether the connection waits for the cluster. */
  isPending = false;
  readonly #connection: CheckedConnection;
  readonly #access: ClusterAccess | null;
  #needsCheck = false;
  /** The outcome of the last wait, which the requests that had arrived when it started share. */
  #confirmation: { readonly receivedBytes: number; readonly failure: Failure | null } | null = null;

  constructor(connection: CheckedConnection, access: ClusterAccess | null) {
    this.#connection = connection;
    this.#access = access;
  }

  /** Called before each pass over the input buffer, so that a request does not have to read the clock. */
  beginPass(): void {
    const access = this.#access;
    if (access === null) return;
    this.#needsCheck =
      access.credentials === null
        ? access.refusesData || access.refusesFlush || access.refusesAdministration
        : access.replica?.isConfirmed() !== true;
  }

  /** Returns null if the request may be admitted. After `mustWait`, the connection is served again. */
  check(command: Command): Failure | 'mustWait' | null {
    if (!this.#needsCheck) return null;
    const spec = commandSpecOf(command);
    if (this.#access?.credentials === null) return isRefusedWithoutLogin(spec, this.#access) ? 'outOfService' : null;
    return spec.kind === 'local' ? null : this.#awaitConfirmation();
  }

  #awaitConfirmation(): Failure | 'mustWait' | null {
    const confirmation = this.#confirmation;
    if (confirmation !== null && this.#connection.requestEndOffset <= confirmation.receivedBytes)
      return confirmation.failure;
    if (!this.isPending) this.#startWaiting();
    return 'mustWait';
  }

  #startWaiting(): void {
    const { receivedBytes } = this.#connection.traffic;
    const finish = (failure: Failure | null) => {
      this.isPending = false;
      this.#confirmation = { receivedBytes, failure };
      this.#connection.serveSoon();
    };
    this.isPending = true;
    this.#access?.replica?.confirm({ onReadReady: () => finish(null), onReadFailed: finish });
  }
}

function isRefusedWithoutLogin({ kind, permission }: CommandSpec, access: ClusterAccess): boolean {
  if (access.refusesData) return kind !== 'local' || permission !== 'none';
  return (permission === 'flush' && access.refusesFlush) || (permission === 'admin' && access.refusesAdministration);
}
