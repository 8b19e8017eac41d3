import { RaftkvError } from '../../base/errors.ts';
import { type LoginAnswer, pollLogin } from '../../client/nodes/login-poll.ts';
import { isNodeFailure } from '../../client/nodes/outcomes.ts';
import { PROBE_REQUEST } from '../../client/nodes/probe-round.ts';
import { type OperatorAccess, readCheckedStatus, requestAdmin } from './admin-client.ts';
import { type AdminAddress, failureOf, isLoginRefusal } from './node-failure.ts';
import { connectServer, requestLine, type ServerAccess } from './text-connection.ts';

/** After one node has refused a command's login, asks the others whether that is final (`login-poll.ts`). */

/** How long a frozen node may delay the verdict, if it depends on that node. */
const ANSWER_MS_MAX = 3_000;

type Ask<Node> = (node: Node, signal: AbortSignal, onAnswer: (answer: LoginAnswer) => void) => Promise<void>;

export function isFinalOnClientPorts(refusing: ServerAccess, nodes: readonly ServerAccess[]): Promise<boolean> {
  const others = nodes.filter((node) => node !== refusing);
  return poll(others, async (node, signal, onAnswer) => {
    let hasAccepted = false;
    try {
      const server = await connectServer(node, { signal, isQuiet: true });
      hasAccepted = true;
      onAnswer('accepts');
      if (!isNodeFailure(await requestLine(server, PROBE_REQUEST.trimEnd()))) onAnswer('serves');
    } catch (error) {
      if (!hasAccepted) onAnswer(error instanceof RaftkvError && error.code === 'ACCESS_REFUSED' ? 'refuses' : 'fails');
    }
  });
}

export function isFinalOnAdminPorts(
  access: OperatorAccess,
  refusing: AdminAddress,
  nodes: readonly AdminAddress[],
): Promise<boolean> {
  const others = nodes.filter(({ id }) => id !== refusing.id);
  return poll(others, async (node, signal, onAnswer) => {
    try {
      const response = await requestAdmin(access, node, { path: '/status', msMax: ANSWER_MS_MAX, signal });
      onAnswer((await readCheckedStatus(response, access)).ready ? 'serves' : 'accepts');
    } catch (error) {
      const failure = failureOf(error, ANSWER_MS_MAX);
      if (isLoginRefusal(failure)) onAnswer('refuses');
      // A node checks the login before the permissions.
      else onAnswer(failure.kind === 'ACCESS_REFUSED' ? 'accepts' : 'fails');
    }
  });
}

async function poll<Node>(others: readonly Node[], ask: Ask<Node>): Promise<boolean> {
  const stop = new AbortController();
  const timer = setTimeout(() => stop.abort(), ANSWER_MS_MAX);
  const isFinal = await new Promise<boolean>((onVerdict) =>
    pollLogin<Node>({
      otherNodes: () => others,
      // A signal of its own keeps many nodes below the limit at which Node.js warns of a listener leak.
      ask: (node, onAnswer) => void ask(node, AbortSignal.any([stop.signal]), onAnswer),
      onVerdict,
    }),
  );
  clearTimeout(timer);
  // Closes all connections.
  stop.abort();
  return isFinal;
}
