import { Agent, request } from 'node:http';
import { json } from 'node:stream/consumers';
import { onTestFinished, vi } from 'vitest';
import { systemClock } from '../../../src/base/clock.ts';
import { type Event, INITIAL_STATE, type Request } from '../../../src/page/editing/state.ts';
import { step } from '../../../src/page/editing/step.ts';
import { view } from '../../../src/page/editing/view.ts';
import { commit } from '../../../src/page/store/commit.ts';
import type { Send } from '../../../src/page/store/http.ts';
import { readItem } from '../../../src/page/store/reads.ts';
import { serveStore } from '../../support/client-port.ts';
import { FakeReplica } from '../../support/fake-replica.ts';

/** The page's state machine and the real store behind its HTTP port, with a network and clock that a test controls. */

export type Store = Awaited<ReturnType<typeof startStore>>;
export type Version = ReturnType<Scene['stored']>;

export async function startStore() {
  vi.useFakeTimers({ toFake: ['Date'] });
  onTestFinished(() => void vi.useRealTimers());
  const clock = { ...systemClock, wallMs: () => Date.now() };
  const http = { host: '127.0.0.1', port: 0, ownHost: 'localhost', origins: [], readDataPage: () => Buffer.alloc(0) };
  const { server, replica } = await serveStore({}, new FakeReplica({ clock }), { http, clock });
  replica.applyClockEntry();
  const agent = new Agent({ keepAlive: true });
  onTestFinished(() => agent.destroy());
  // `fetch` would take most of the test's time.
  const send: Send = (target, { method, body }) =>
    new Promise((resolve, reject) => {
      // Nothing is resent here, and after a jump of the clock, a node would refuse a request ID as delayed.
      const path = target.replace(/\?requestId=.*/, '');
      request({ host: http.host, port: server.httpPort, agent, method, path }, async (response) => {
        const [status, content] = [response.statusCode, await json(response)];
        resolve({ ok: status === 200, status, json: async () => content } as Response);
      })
        .on('error', reject)
        .end(body);
    });
  return { replica, send, keys: 0 };
}

const { signal } = new AbortController();

export class Scene {
  readonly key: string;
  /** The request or response of the page's write that is in flight. */
  request: Request | undefined;
  response: Event | undefined;
  readonly #store: Store;
  #state = INITIAL_STATE;

  constructor(store: Store) {
    this.#store = store;
    this.key = `item${++store.keys}`;
    this.dispatch({ kind: 'open', key: this.key });
  }

  get screen() {
    const { form, status, undo, ...rest } = view(this.#state);
    if (form === null) throw new Error('no form is open');
    const says = status?.text.map((part) => (typeof part === 'string' ? part : part.code)).join('') ?? '';
    return { ...rest, form, says, canUndo: undo !== null, tone: status?.tone };
  }

  /** The truth, from the store's own memory. */
  stored() {
    const item = this.#store.replica.get(this.key);
    return item ? { value: item.value, flags: item.flags, expiresAtMs: item.expiresAtMs, cas: `${item.cas}` } : null;
  }

  dispatch(event: Event): void {
    const { state, request } = step(this.#state, event, Date.now());
    this.#state = state;
    this.request = request ?? this.request;
  }

  type(text: string): void {
    this.dispatch({ kind: 'edit', draft: { value: { ...this.screen.form.value, text } } });
  }

  /** Returns the response, which the caller delivers whenever it likes. */
  async poll(): Promise<Event> {
    const { key } = this;
    return { kind: 'polled', key, revision: this.#state.revision, item: await readItem(this.#store.send, key, signal) };
  }

  /** Lets the request reach the store. */
  async execute(): Promise<void> {
    const { request } = this;
    const { send } = this.#store;
    this.request = undefined;
    if (request?.kind === 'read')
      this.response = { kind: 'read', item: await readItem(send, request.key, signal, request.known) };
    else if (request)
      this.response = { kind: 'outcome', outcome: await commit(send, request.operations, signal, () => {}) };
  }

  /** Lets the response reach the page. */
  deliver(): void {
    const { response } = this;
    this.response = undefined;
    if (response) this.dispatch(response);
  }

  /** Loses whatever is in flight, for so long that the page gives up. */
  lose(): void {
    const lost = this.request ?? this.response;
    if (lost === undefined) return;
    this.request = undefined;
    this.response =
      lost.kind === 'read'
        ? { kind: 'read', item: undefined }
        : { kind: 'outcome', outcome: { kind: 'unknown', why: '' } };
    this.deliver();
  }

  async writeAsOther(operation: object): Promise<void> {
    const body = JSON.stringify({ operations: [{ key: this.key, ...operation }] });
    await this.#store.send('/transactions', { method: 'POST', body });
  }

  wait(seconds: number): void {
    vi.setSystemTime(Date.now() + seconds * 1000);
    this.#store.replica.applyClockEntry();
  }
}
