import { outputOf } from './clients.ts';
import type { History } from './history.ts';
import type { SimNode } from './node.ts';
import type { Plan } from './plan.ts';
import { isOutcomeUnknown, isRefused, ReplyReader } from './replies.ts';
import { bytesOf, request } from './requests.ts';
import type { NodeSocket } from './socket.ts';
import type { World } from './world.ts';

/**
 * A client that retries a request on one node until it gets a reply. It either writes, or reads every shared key to
 * show which acknowledged writes survived.
 */
export class Probe {
  done = false;
  readonly node: SimNode;
  readonly #id: number;
  readonly #kind: 'read' | 'write';
  readonly #world: World;
  readonly #plan: Plan;
  readonly #history: History;
  #attempt = 0;

  constructor(id: number, kind: 'read' | 'write', world: World, plan: Plan, node: SimNode, history: History) {
    this.#kind = kind;
    this.#id = id;
    this.#world = world;
    this.#plan = plan;
    this.node = node;
    this.#history = history;
  }

  begin(): void {
    const attempt = ++this.#attempt;
    const retry = () => {
      if (attempt === this.#attempt) this.begin();
    };
    this.#world.after(this.#plan.timing.electionTimeoutMs / 4, () => {
      if (this.done || attempt !== this.#attempt) return;
      if (this.#send(attempt, retry) === null) retry();
    });
  }

  #send(attempt: number, retry: () => void): NodeSocket | null {
    const requests =
      this.#kind === 'write'
        ? [request({ kind: 'set', key: `probe-${this.#id}`, value: `${attempt}` })]
        : this.#history.allKeys().map((key) => request({ kind: 'get', key }));
    const reader = new ReplyReader();
    const call = this.#world.nextTimestamp();
    let replyCount = 0;
    const socket = this.node.connect({
      onBytes: (bytes) => {
        if (attempt !== this.#attempt) return;
        reader.append(bytes);
        for (let reply = reader.next(); reply !== null; reply = reader.next()) {
          const sent = requests[replyCount++];
          if (sent === undefined || isOutcomeUnknown(reply) || isRefused(reply)) {
            retry();
            return;
          }
          this.#history.record(this.#id, sent.input, outputOf(sent.input, reply), call);
        }
        if (replyCount === requests.length) this.done = true;
      },
      onClosed: retry,
    });
    socket?.send(Buffer.from(requests.map(bytesOf).join(''), 'latin1'));
    return socket;
  }
}
