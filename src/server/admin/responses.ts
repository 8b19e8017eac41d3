import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { RaftkvError } from '../../base/errors.ts';

/** Helpers shared by all admin routes: sending responses, building error responses and reading small request bodies. */

export interface AdminResponse {
  readonly status: number;
  /**
   * An object is sent as JSON, and a string as Prometheus text. A Buffer is sent as is and needs a content type in
   * `headers`.
   */
  readonly body: object | string | Buffer;
  /** Headers to send in addition to the default ones. */
  readonly headers?: OutgoingHttpHeaders;
}

/** The JSON body of an error response. */
export interface FailureBody {
  /** A human-readable error message. */
  readonly error: string;
  /** The machine-readable `RaftkvError` code; empty if the request itself was invalid. */
  readonly code: string;
  /** What the caller can do about the error; may be empty. */
  readonly remedy: string;
  /** Tells a denied certificate from a denied login. */
  readonly reason?: 'OPERATOR_CERTIFICATE_REQUIRED';
}

export function errorResponse(status: number, error: string, remedy = ''): AdminResponse {
  return { status, body: { error, code: '', remedy } satisfies FailureBody };
}

export function responseFromError(status: number, error: unknown): AdminResponse {
  if (error instanceof RaftkvError) {
    return { status, body: { error: error.message, code: error.code, remedy: error.remedy } satisfies FailureBody };
  }
  return errorResponse(status, error instanceof Error ? error.message : String(error));
}

export const REPLICA_UNAVAILABLE = errorResponse(
  503,
  'this node is still recovering its log, or is stopping',
  'Try another node.',
);

export function sendResponse(response: ServerResponse, { status, body, headers }: AdminResponse): void {
  const request = response.req;
  const isText = typeof body === 'string';
  const content = isText || Buffer.isBuffer(body) ? body : `${JSON.stringify(body)}\n`;
  response.writeHead(status, {
    'content-type': isText ? 'text/plain; version=0.0.4; charset=utf-8' : 'application/json; charset=utf-8',
    'content-length': Buffer.byteLength(content),
    ...headers,
    // Close the connection if the request body has not been read, so that the unread body cannot hold it open.
    ...(request.complete || !hasBody(request) ? {} : { connection: 'close' }),
  });
  response.end(request.method === 'HEAD' ? undefined : content);
}

function hasBody({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
}

/**
 * Reads the request body as UTF-8. Stops reading and resolves with null if the body exceeds `bytesMax`. Rejects if the
 * connection is lost.
 */
export function readBody(request: IncomingMessage, bytesMax: number): Promise<string | null> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    let bytes = 0;
    const onData = (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes <= bytesMax) {
        chunks.push(chunk);
        return;
      }
      request.off('data', onData);
      request.pause();
      resolve(null);
    };
    request.on('data', onData);
    request.once('end', () => resolve(Buffer.concat(chunks).toString('utf8')));
    request.once('error', reject);
    request.once('close', () => reject(new Error('the connection was lost')));
  });
}

/** Identifies the responding node in a response body. */
export interface RespondingNode {
  readonly cluster: string;
  /** The id of the responding node. */
  readonly nodeId: number;
}
