import { createServer, type IncomingMessage, type Server } from 'node:http';
import { text } from 'node:stream/consumers';
import type { MemberView } from '../../../src/replica/replica.ts';
import type { MembersBody } from '../../../src/server/admin/members.ts';

/** Fake admin ports with scripted responses. */

export interface AdminAnswer {
  readonly status: number;
  readonly body: unknown;
}

export interface FakeAdmin {
  readonly port: number;
  /** The bodies of the POST requests, in order. */
  readonly posted: unknown[];
  /** The number of GET and POST requests received. */
  asked(): number;
  close(): Promise<void>;
}

/** `answer` receives the posted change, or the path if there is none, and returns the response. */
export async function createFakeAdmin(answer: (asked: string | object) => AdminAnswer): Promise<FakeAdmin> {
  const posted: unknown[] = [];
  let asked = 0;
  const askedOf = async (request: IncomingMessage): Promise<string | object> => {
    const body = await text(request);
    if (body === '') return request.url ?? '';
    const change = JSON.parse(body);
    posted.push(change);
    return change;
  };
  const server: Server = createServer(async (request, response) => {
    asked++;
    const { status, body } = answer(await askedOf(request));
    response.writeHead(status, { 'content-type': 'application/json' });
    response.end(typeof body === 'string' || Buffer.isBuffer(body) ? body : JSON.stringify(body));
  });
  await new Promise<void>((listening) => server.listen(0, '127.0.0.1', listening));
  const address = server.address();
  return {
    port: typeof address === 'object' && address ? address.port : 0,
    posted,
    asked: () => asked,
    close: () => new Promise((closed) => server.close(() => closed())),
  };
}

/** Like `createFakeAdmin`, but handles the cluster name check itself and does not count that request. */
export async function createFakeNode(answer: (asked: string | object) => AdminAnswer): Promise<FakeAdmin> {
  let checks = 0;
  const admin = await createFakeAdmin((asked) => {
    if (asked !== '/status') return answer(asked);
    checks++;
    return { status: 200, body: { cluster: 'demo', nodeId: 1 } };
  });
  return { ...admin, asked: () => admin.asked() - checks };
}

export function memberView(id: number, changes: Partial<MemberView> = {}): MemberView {
  const address = { host: '127.0.0.1', clientPort: id, peerPort: 100 + id, adminPort: 200 + id };
  return {
    id,
    role: 'voter',
    address,
    joins: false,
    replaces: 0,
    matchIndex: 100,
    state: id === 1 ? 'leader' : 'replicate',
    hasRights: true,
    problem: '',
    ...changes,
  };
}

export function membersBody(members: readonly MemberView[], changes: Partial<MembersBody> = {}): MembersBody {
  return {
    cluster: 'demo',
    nodeId: 1,
    leader: 1,
    term: 3,
    lastIndex: 100,
    changing: false,
    configuration: {
      clusterId: '0123456789abcdef0123456789abcdef',
      voters: members.filter(({ role }) => role === 'voter').map(({ id }) => id),
      votersOutgoing: [],
      learners: members.filter(({ role }) => role === 'learner').map(({ id }) => id),
      learnersNext: [],
      autoLeave: false,
      details: [],
      removed: [],
    },
    members,
    ...changes,
  };
}
