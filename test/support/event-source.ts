import { type ClientRequest, request } from 'node:http';

interface ServerEvent {
  readonly type: string;
  readonly data: string;
  readonly lastEventId: string;
}

/**
 * Reads server-sent events as a browser does: when the stream ends, it reconnects with the id of the last event. Each
 * connection uses the next port, as if behind a load balancer.
 */
export class EventReader {
  readonly #ports: readonly number[];
  readonly #path: string;
  readonly #onEvent: (event: ServerEvent) => void;
  /** Like a page that creates a new EventSource when a proxy has responded with an error. */
  readonly #retriesAfterError: boolean;
  #lastEventId = '';
  #attempts = 0;
  #request: ClientRequest | null = null;
  #isClosed = false;
  #retry: NodeJS.Timeout | undefined;

  constructor(
    ports: readonly number[],
    path: string,
    onEvent: (event: ServerEvent) => void,
    { retriesAfterError = false } = {},
  ) {
    this.#retriesAfterError = retriesAfterError;
    this.#ports = ports;
    this.#path = path;
    this.#onEvent = onEvent;
    this.#connect();
  }

  /** How often it has connected. */
  get attempts(): number {
    return this.#attempts;
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    this.#request?.destroy();
  }

  #connect(): void {
    const port = this.#ports[this.#attempts++ % this.#ports.length] ?? 0;
    const resumes = this.#lastEventId === '' ? {} : { 'last-event-id': this.#lastEventId };
    const headers = { accept: 'text/event-stream', ...resumes };
    this.#request = request({ host: '127.0.0.1', port, path: this.#path, headers, agent: false });
    let rest = '';
    let hasEnded = false;
    const end = () => {
      if (hasEnded || this.#isClosed) return;
      hasEnded = true;
      this.#retry = setTimeout(() => this.#connect(), 10);
    };
    this.#request.on('error', end);
    this.#request.on('response', (response) => {
      if (response.statusCode !== 200 && !this.#retriesAfterError)
        throw new Error(`an EventSource gives up after status ${response.statusCode}`);
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => {
        const events = (rest + chunk).split('\n\n');
        rest = events.pop() ?? '';
        for (const event of events) this.#read(event);
      });
      response.on('error', end);
      response.on('close', end);
    });
    this.#request.end();
  }

  #read(event: string): void {
    const fields = new Map(
      event.split('\n').map((line) => /^([^:]*):? ?(.*)$/.exec(line)?.slice(1) as [string, string]),
    );
    this.#lastEventId = fields.get('id') ?? this.#lastEventId;
    const data = fields.get('data');
    if (data === undefined) return;
    this.#onEvent({ type: fields.get('event') ?? 'message', data, lastEventId: this.#lastEventId });
  }
}
