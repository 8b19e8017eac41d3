import type { IncomingMessage } from 'node:http';

export interface RequestTarget {
  /** As it was sent: routes and permissions see the same text, without decoding or normalization. */
  readonly path: string;
  readonly query: URLSearchParams;
}

/** Splits a request's URL at its first `?`. */
export function targetOf({ url = '/' }: IncomingMessage): RequestTarget {
  const [path = '/', ...query] = url.split('?');
  return { path, query: new URLSearchParams(query.join('?')) };
}
