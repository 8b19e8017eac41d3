import type { Failure } from '../../replica/failure.ts';
import type { ReadCompletion } from '../../replica/replica.ts';

interface WaitingConnection {
  readonly traffic: { readonly receivedBytes: number };
  /** Where the current request ends, in bytes since the connection was opened. */
  readonly requestEndOffset: number;
  readonly serveSoon: () => void;
}

/**
 * Holds back a connection's request until the node has caught up with the cluster as of the request's arrival. A node
 * that lags must not judge a request by what it knows.
 */
export class ReadBarrier {
  /** Whether the connection waits for the cluster. */
  isPending = false;
  readonly #connection: WaitingConnection;
  readonly #read: (completion: ReadCompletion) => void;
  /** The outcome of the last read, which the requests that had arrived when it started share. */
  #outcome: { readonly receivedBytes: number; readonly failure: Failure | null } | null = null;

  /** @param read performs a linearizable read */
  constructor(connection: WaitingConnection, read: (completion: ReadCompletion) => void) {
    this.#connection = connection;
    this.#read = read;
  }

  /** Returns null once the current request may pass. After `mustWait`, the connection is served again. */
  pass(): Failure | 'mustWait' | null {
    const outcome = this.#outcome;
    if (outcome !== null && this.#connection.requestEndOffset <= outcome.receivedBytes) return outcome.failure;
    if (!this.isPending) this.#startReading();
    return 'mustWait';
  }

  #startReading(): void {
    const { receivedBytes } = this.#connection.traffic;
    const finish = (failure: Failure | null) => {
      this.isPending = false;
      this.#outcome = { receivedBytes, failure };
      this.#connection.serveSoon();
    };
    this.isPending = true;
    this.#read({ onReadReady: () => finish(null), onReadFailed: finish });
  }
}
