import { type AdminResponse, responseFromError } from './responses.ts';

/**
 * `GET /` and `GET /learn`: serve the live page and the lessons, each a single HTML file built from src/page. Neither
 * file contains cluster data: the live page fetches it from `/events`, subject to that route's access check, and the
 * lessons make no requests. Each file has its own Content Security Policy that blocks all other requests and scripts,
 * but `frame-ancestors` only works as a header, so it is set here.
 */
const HEADERS = {
  'content-type': 'text/html; charset=utf-8',
  'content-security-policy': "frame-ancestors 'none'",
  'referrer-policy': 'no-referrer',
};

/** @param read resolves with the HTML file; rejects if raftkv has not been built */
export async function pageResponse(read: () => Promise<Buffer>): Promise<AdminResponse> {
  try {
    return { status: 200, body: await read(), headers: HEADERS };
  } catch (error) {
    return responseFromError(503, error);
  }
}
