import { type AdminResponse, responseFromError } from './answers.ts';

/**
 * `GET /` and `GET /learn`: the live page and the lessons, each one file that the build has made (src/page). They hold
 * nothing of the cluster: the live page reads `/events`, under the rules of that path, and the lessons read nothing.
 * Their own policies allow no other request and no other script; what a file cannot forbid by itself is that another
 * page shows it in a frame.
 */
const HEADERS = {
  'content-type': 'text/html; charset=utf-8',
  'content-security-policy': "frame-ancestors 'none'",
  'referrer-policy': 'no-referrer',
};

/** @param read resolves with the file; rejects if the program was not built */
export async function pageResponse(read: () => Promise<Buffer>): Promise<AdminResponse> {
  try {
    return { status: 200, body: await read(), headers: HEADERS };
  } catch (error) {
    return responseFromError(503, error);
  }
}
