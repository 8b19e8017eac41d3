import type { SimNode } from '../node.ts';
import { type Reply, ReplyReader } from '../replies.ts';
import type { NodeSocket } from '../socket.ts';

/** A connection that passes each reply to the handler of its request. */
export class Conversation {
  #socket: NodeSocket | null;
  readonly #reader = new ReplyReader();
  readonly #handlers: ((reply: Reply) => void)[] = [];
  #onUpdate: (reply: Reply) => void = () => {};

  constructor(node: SimNode) {
    this.#socket = node.connectWithoutLogin({
      onBytes: (bytes) => this.#handleBytes(bytes),
      onClosed: () => this.close(),
    });
  }

  get isOpen(): boolean {
    return this.#socket !== null;
  }

  send(request: string | Buffer, onReply: (reply: Reply) => void = () => {}): void {
    this.#handlers.push(onReply);
    this.#socket?.send(Buffer.from(request));
  }

  /** Must be the last request. `onLine` receives all that follows. */
  follow(prefix: string, onLine: (line: string) => void): void {
    this.#onUpdate = ({ line }) => onLine(line);
    this.#socket?.send(Buffer.from(`follow ${prefix} v\r\n`));
  }

  close(): void {
    this.#socket?.abort();
    this.#socket = null;
  }

  #handleBytes(bytes: Buffer): void {
    this.#reader.append(bytes);
    for (let reply = this.#reader.next(); reply !== null && this.isOpen; reply = this.#reader.next())
      (this.#handlers.shift() ?? this.#onUpdate)(reply);
  }
}

export function setOf(key: string, value: string): string {
  return `set ${key} 0 0 ${value.length}\r\n${value}\r\n`;
}

export function isDenial({ line }: Reply): boolean {
  return line.startsWith('CLIENT_ERROR');
}
