import type { Send } from '../store/http.ts';

/** A relative URL would inherit a username and password from the page's address, which `fetch` rejects. */
export const send: Send = (path, init) =>
  fetch(location.origin + location.pathname.replace(/\/[^/]*$/, '') + path, init);
