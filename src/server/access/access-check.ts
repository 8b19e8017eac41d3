import type { Failure } from '../../replica/failure.ts';
import { type Command, type CommandSpec, commandSpecOf } from '../../requests/commands.ts';
import type { ClusterAccess } from './cluster-access.ts';
import type { ReadBarrier } from './read-barrier.ts';

/**
 * Holds back the requests of one connection while the node may have missed a withdrawal of access. Otherwise, a write
 * that a removed user sends to a paused or partitioned node would take effect when the node returns.
 */
export class AccessCheck {
  readonly #barrier: ReadBarrier;
  readonly #access: ClusterAccess | null;
  #needsCheck = false;

  constructor(barrier: ReadBarrier, access: ClusterAccess | null) {
    this.#barrier = barrier;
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
    return spec.kind === 'local' ? null : this.#barrier.pass();
  }
}

function isRefusedWithoutLogin({ kind, permission }: CommandSpec, access: ClusterAccess): boolean {
  if (access.refusesData) return kind !== 'local' || permission !== 'none';
  return (permission === 'flush' && access.refusesFlush) || (permission === 'admin' && access.refusesAdministration);
}
