import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { RaftkvError } from '../../base/errors.ts';

/** Helpers of all routes of the admin port: JSON answers, small request bodies, errors. */

export interface AdminResponse {
  readonly status: number;
  /** Sent as JSON. Text is sent as it is, as Prometheus expects it, and so are bytes, whose type is in `headers`. */
  readonly body: object | string | Buffer;
  /** Besides those that every answer has. */
  readonly headers?: OutgoingHttpHeaders;
}

/** `body` of an answer that reports a failure. */
export interface FailureBody {
  /** For people. */
  readonly error: string;
  /** A code of `RaftkvError`, for programs; empty if the request itself was wrong. */
  readonly code: string;
  /** What the caller can do; may be empty. */
  readonly remedy: string;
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
  'Ask another node.',
);

export function send(
  request: IncomingMessage,
  response: ServerResponse,
  { status, body, headers }: AdminResponse,
): void {
  const isText = typeof body === 'string';
  const content = isText || Buffer.isBuffer(body) ? body : `${JSON.stringify(body)}\n`;
  response.writeHead(status, {
    'content-type': isText ? 'text/plain; version=0.0.4; charset=utf-8' : 'application/json; charset=utf-8',
    'content-length': Buffer.byteLength(content),
    ...headers,
    // A body that is not read must not keep the connection open.
    ...(request.complete || !hasBody(request) ? {} : { connection: 'close' }),
  });
  response.end(request.method === 'HEAD' ? undefined : content);
}

function hasBody({ headers }: IncomingMessage): boolean {
  return headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
}

/** Null if it is longer than `bytesMax`; the rest is then not read. Rejects if the connection breaks. */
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
