import { HttpError, type Send } from './http.ts';

/**
 * While its login prompt is open, a browser holds the request and tells the page nothing, as if the node were not
 * responding. So the page asks the node to refuse an outdated login without a prompt, and lets the user open one.
 */
export function watchLogin(send: Send): { send: Send; renew: () => Promise<void> } {
  let isRefused = false;
  return {
    async send(path, init) {
      // The browser forgets a refused login, and a request without any would open the prompt.
      if (isRefused) throw new HttpError(401, {});
      const response = await send(path, { ...init, headers: { 'raftkv-no-prompt': '1' } });
      if (response.status === 401) isRefused = true;
      return response;
    },
    /** Opens the prompt if the login has been refused, and waits for as long as the user takes. */
    async renew() {
      if (!isRefused) return;
      // Only the page itself always asks for a login. Any other path would respond as to the anonymous user.
      const response = await send('/data', {}).catch(() => null);
      isRefused = response?.status === 401;
      void response?.body?.cancel().catch(() => {});
    },
  };
}
