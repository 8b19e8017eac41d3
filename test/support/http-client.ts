import { type IncomingHttpHeaders, request } from 'node:http';

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  /** One character per byte. */
  readonly body: string;
}

export interface HttpRequest {
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Buffer;
}

/** Sends a request to a local port on a new connection. `what` is the method and target, as in `GET /items/a`. */
export function ask(port: number, what: string, { headers = {}, body }: HttpRequest = {}): Promise<HttpResponse> {
  const [method = '', path = ''] = what.split(' ');
  return new Promise((resolve, reject) => {
    const length = body === undefined ? {} : { 'content-length': Buffer.byteLength(body) };
    const asked = request({ host: '127.0.0.1', port, method, path, agent: false, headers: { ...length, ...headers } });
    asked.on('error', reject);
    asked.on('response', (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('error', reject);
      response.on('end', () => {
        const status = response.statusCode ?? 0;
        resolve({ status, headers: response.headers, body: Buffer.concat(chunks).toString('latin1') });
      });
    });
    asked.end(body);
  });
}

/** Returns the body of a raw chunked response. Throws unless its framing is exact, up to the last chunk. */
export function decodeChunks(response: string): string {
  let body = '';
  let rest = response.slice(response.indexOf('\r\n\r\n') + 4);
  while (rest !== '0\r\n\r\n') {
    const [header] = /^[1-9a-f][0-9a-f]*\r\n/.exec(rest) ?? [''];
    const end = header.length + Number.parseInt(header, 16);
    if (header === '' || !rest.startsWith('\r\n', end))
      throw new Error(`bad chunk: ${JSON.stringify(rest.slice(0, 80))}`);
    body += rest.slice(header.length, end);
    rest = rest.slice(end + 2);
  }
  return body;
}
