import type { RequestStatus } from '../../scenario/client.ts';
import type { Transcript } from '../../scenario/transcript.ts';

/** The client, as the board and the network diagram display it. */
export interface ClientState {
  /** Null while the client is idle. */
  readonly request: DisplayedRequest | null;
}

export interface DisplayedRequest {
  readonly to: number;
  readonly payload: string;
  readonly status: RequestStatus;
  readonly response: string;
  /** The status and the response in words. */
  readonly outcome: string;
}

/** Returns null if the client plays no part in this run. */
export function buildClientState({ showsClient, latestRequest }: Transcript): ClientState | null {
  if (latestRequest === null) return showsClient ? { request: null } : null;
  const { to, payload, status, response } = latestRequest;
  return { request: { to, payload, status, response, outcome: latestRequest.describeOutcome() } };
}
