import { useMemo, useRef, useState } from 'preact/hooks';
import type { Send } from '../store/http.ts';
import { type Identity, pinToCluster, readIdentity } from '../store/identity.ts';
import { watchLogin } from '../store/login.ts';
import { usePoll } from './use-poll.ts';

export interface Connection {
  readonly identity: Identity;
  readonly send: Send;
}

/** A relative URL would inherit a username and password from the page's address, which `fetch` rejects. */
const sendToAnyCluster: Send = (path, init) =>
  fetch(location.origin + location.pathname.replace(/\/[^/]*$/, '') + path, init);

/** Stays with the first cluster that responds. The user and their grants can change, so they are polled. */
export function useConnection() {
  const [retries, setRetries] = useState(0);
  const login = useMemo(() => watchLogin(sendToAnyCluster), []);
  const connection = useRef<Connection | null>(null);
  const polled = usePoll('identity', retries, async (signal) => {
    const identity = await readIdentity(connection.current?.send ?? login.send, signal);
    const send = connection.current?.send ?? pinToCluster(login.send, identity.cluster.id);
    const knownGrants = (connection.current?.identity ?? identity).grants;
    connection.current = { identity, send };
    // A read that was denied is not repeated until there is a reason to expect another answer.
    if (JSON.stringify(identity.grants) !== JSON.stringify(knownGrants)) setRetries((count) => count + 1);
  });
  async function retry() {
    await login.renew();
    setRetries((count) => count + 1);
  }
  return { connection: connection.current, polled, retries, retry };
}
