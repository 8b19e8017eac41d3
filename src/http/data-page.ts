/** `GET /data`: one HTML file without any cluster data. It has its own Content Security Policy. */
import { encodeHttpResponse, errorReply } from './replies.ts';

/** Another site must not frame the page or navigate its window, or it could trick the viewer into a click. */
const HEADERS = [
  'content-type: text/html; charset=utf-8',
  'cache-control: no-cache',
  'x-content-type-options: nosniff',
  "content-security-policy: frame-ancestors 'none'",
  'cross-origin-opener-policy: same-origin',
  // With `no-referrer`, a browser may send `Origin: null` with the page's writes.
  'referrer-policy: same-origin',
  '',
].join('\r\n');

const UNREADABLE = errorReply({
  status: 503,
  error: 'the file of the data page cannot be read',
  remedy: 'Reinstall raftkv or, in a clone, run `npm run build`.',
});

/** Returns a function that returns the response. The file is read at the first request. */
export function dataPageResponder(readFile: () => Buffer): () => Buffer {
  let response: Buffer | undefined;
  return () => {
    try {
      response ??= encodeHttpResponse(200, HEADERS, readFile());
      return response;
    } catch {
      return UNREADABLE;
    }
  };
}
