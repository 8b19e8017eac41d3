import { describe, expect, it } from 'vitest';
import { pollLogin } from '../../../src/client/nodes/login-poll.ts';
import { createNetwork, ScriptedNode } from './fake-network.ts';

type State = ScriptedNode['state'];
type Network = ReturnType<typeof createNetwork>;

/** `timeOf` gives up long before this, so waiting for a frozen node fails the test. */
const NEVER_MS = 3_600_000;
const REFUSED = { code: 'ACCESS_REFUSED' };

/** The client starts with a node that refuses its login. */
function createRefusedNetwork(others: readonly State[]) {
  const nodes = (['denying', ...others] as const).map((state) => Object.assign(new ScriptedNode(), { state }));
  return { ...createNetwork(nodes, { nodeTimeoutMs: NEVER_MS, timeoutMs: NEVER_MS }), nodes };
}

const USES: Record<string, (network: Network) => Promise<unknown>> = {
  'a read': ({ get }) => get(),
  'a write': ({ incr }) => incr(),
  'a subscription': ({ streams }) => streams.follow('a'),
  'all of them at once': ({ get, incr, streams }) => Promise.all([get(), incr(), streams.follow('a')]),
};

describe.each(Object.entries(USES))('after one node has refused the login, %s', (_, use) => {
  it.each<State[]>([
    ['up', 'up'],
    ['down', 'up'],
    ['up', 'frozen'],
    ['frozen', 'up'],
    ['denying', 'up', 'up', 'up'],
  ])('succeeds if the others are %s and %s', async (...others) => {
    const network = createRefusedNetwork(others);
    await network.timeOf(use(network));
    expect(network.events).not.toContain('error ACCESS_REFUSED');
  });

  it.each<State[]>([
    ['denying', 'denying'],
    ['down', 'denying'],
    ['frozen', 'denying'],
    ['down', 'down'],
    // A node that is cut off may not know that the login is withdrawn.
    ['no-leader', 'denying'],
  ])('is refused if the others are %s and %s', async (...others) => {
    const network = createRefusedNetwork(others);
    await expect(network.timeOf(use(network))).rejects.toMatchObject(REFUSED);
  });

  it('waits for an election among the nodes that accept it', async () => {
    const network = createRefusedNetwork(['no-leader', 'no-leader']);
    const result = use(network);
    result.catch(() => {});
    await network.run(1_000);
    for (const node of network.nodes.slice(1)) node.state = 'up';
    await network.timeOf(result);
  });
});

describe('after one node has refused the login', () => {
  it('a watch is refused without waiting for a frozen node', async () => {
    const { streams, timeOf } = createRefusedNetwork(['frozen', 'denying']);
    await expect(timeOf(streams.watch(() => {}, new AbortController().signal))).rejects.toMatchObject(REFUSED);
  });

  it('closing does not wait for the other nodes, and leaves no timer or socket behind', async () => {
    const { nodes, sender, streams, time, get, run, timeOf } = createRefusedNetwork(['frozen', 'frozen']);
    const stop = new AbortController();
    const pending = Promise.allSettled([get(), streams.watch(() => {}, stop.signal)]);
    await run(100);
    stop.abort();
    await timeOf(Promise.all([sender.close(), pending]));
    expect([time.pending(), ...nodes.map(({ sockets }) => sockets.size)]).toEqual([0, 0, 0, 0]);
  });

  it('an address that turns up during the poll is asked too', async () => {
    const addresses = ['IPv6'];
    const isFinal = await new Promise((onVerdict) =>
      pollLogin<string>({
        otherNodes: () => addresses,
        ask: (address, onAnswer) =>
          queueMicrotask(() => {
            addresses[1] = 'IPv4';
            onAnswer(address === 'IPv4' ? 'serves' : 'fails');
          }),
        onVerdict,
      }),
    );
    expect(isFinal).toBe(false);
  });
});
