/** Checks how examples/raftkv.py handles wrong settings, lost responses and a full store. */
import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { closedPort } from '../support/closed-port.ts';
import { type Cluster, type ClusterOptions, startCluster, untilHighestLevel } from '../support/cluster.ts';
import { ask } from '../support/http-client.ts';
import { HTTP_PROXIES, spawnProxy } from '../support/http-proxies.ts';
import { hasPython, PYTHON_TLS, runPython } from '../support/python.ts';
import { PASSWORD, USER } from '../support/secure-cluster.ts';

const HELPERS = `
import http.server, raftkv
from raftkv import *
raftkv.NODE_TIMEOUT_SECONDS = 60

def report(call):
    try: print(call())
    except RaftkvError as error: print(error)

def skip(seconds):
    monotonic = time.monotonic
    time.monotonic = lambda: monotonic() + seconds

def report_all_calls(store):
    report(lambda: store.get('a'))
    report(lambda: list(store.keys('a')))
    report(lambda: store.set('a', '1'))
    report(lambda: store.delete('a'))
    report(lambda: store.lock('a', ttl=5).__enter__())
    report(lambda: next(store.follow('a')))

def serve(status, body, context=None):
    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self):
            self.rfile.read(int(self.headers.get('Content-Length', 0)))
            self.send_response(status), self.end_headers(), self.wfile.write(body)
        do_GET = do_PUT = do_POST = do_DELETE = respond
    server = http.server.HTTPServer(('127.0.0.1', 0), Handler)
    if context: server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f'127.0.0.1:{server.server_port}'

def lose_next_response(method, meanwhile=lambda: None):
    send = http.client.HTTPConnection.request
    def lose(connection, *request):
        send(connection, *request)
        if request[0] == method:
            http.client.HTTPConnection.request = send
            connection.getresponse().read()
            meanwhile()
            raise ConnectionResetError()
    http.client.HTTPConnection.request = lose
`;

let cluster: Cluster;

function useNode(options: ClusterOptions): void {
  beforeAll(async () => {
    cluster = await startCluster({ nodes: 1, httpOrigins: [], ...options });
    await untilHighestLevel(cluster);
  });
  afterAll(() => cluster?.stop());
}

async function python(code: string): Promise<string[]> {
  const { httpPort, adminPort, clientPort } = cluster.node(1);
  const ports = [httpPort, adminPort, clientPort, closedPort()];
  const names = `node, admin, memcached, down = ${JSON.stringify(ports.map((port) => `127.0.0.1:${port}`))}`;
  const { stdout } = await runPython(
    `${HELPERS}\n${names}\nstore = Store([node], timeout=120)\n${code}`,
    cluster.folder,
  );
  return stdout.trimEnd().split('\n');
}

const forAllCalls = (pattern: RegExp): unknown[] => Array(6).fill(expect.stringMatching(pattern));

describe.skipIf(!hasPython)('the Python client', () => {
  useNode({ settings: { limits: { storeBytesMax: 2 * 1024 * 1024 } } });

  it.each([
    ['the admin port', '[admin]', /^MESSAGE_INVALID.*httpPort/],
    ['the memcached port', '[memcached], timeout=0', /^NOT_DONE.*httpPort/],
    ["another server's 404", `[serve(404, b'[]')]`, /^MESSAGE_INVALID.*httpPort/],
    [
      'an unknown route',
      `[serve(404, b'{"code":"NOT_FOUND","reason":"UNKNOWN_ROUTE","error":"","remedy":""}')]`,
      /^MESSAGE_INVALID/,
    ],
    ['another cluster', "[node], cluster='another'", /^REQUEST_REFUSED.*not "another"/],
    ["another server's 200", `[serve(200, b'{}')]`, /MESSAGE_INVALID.*httpPort/],
    [
      'TLS on a plain port',
      '[node], tls=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), timeout=0',
      /^(TLS_REFUSED|NOT_DONE).*`tls`/,
    ],
  ])('names the setting to check for %s', async (_, options, message) => {
    expect(await python(`report_all_calls(Store(${options}))`)).toEqual(forAllCalls(message));
  });

  it('does not take an unknown route for a missing item', async () => {
    const [line] = await python(`raftkv._path = lambda key: '/kv/items/' + key\nreport(lambda: store.get('a'))`);
    expect(line).toMatch(/^MESSAGE_INVALID/);
  });

  it('accepts a URL and a trailing slash, but never uses https without TLS', async () => {
    const lines = await python(`
store.set('credit', '7')
for address in [f'{node}/', f'http://{node}/', f'https://{node}', f'http://{node}/kv']:
    try: print(Store([address]).get('credit').value)
    except ValueError: print('rejected')`);
    expect(lines).toEqual(['7', '7', 'rejected', 'rejected']);
  });

  it('lists keys across pages, and deletes a listed binary key', async () => {
    await ask(Number(cluster.node(1).httpPort), 'PUT /items/p%26%FF', { body: 'x' });
    const lines = await python(`
keys = [f'p&{i:04}' for i in range(1100)]
def commit_all(**operation):
    for i in range(0, len(keys), 50): store.commit({'key': key, **operation} for key in keys[i:i + 50])
commit_all(op='set', value='')
*listed, binary = store.keys('p&')
commit_all(op='delete'), store.delete(binary)
print(listed == keys, list(store.keys('p&')))`);
    expect(lines).toEqual(['True []']);
  });

  it('skips the nodes of other clusters, also across pages', async () => {
    const { id } = JSON.parse((await ask(Number(cluster.node(1).httpPort), 'GET /whoami')).body).cluster;
    const lines = await python(`
other = serve(421, b'{"code":"REQUEST_REFUSED","reason":"WRONG_CLUSTER","error":"","remedy":""}')
store = Store([other, node], cluster='${id}', timeout=120)
store._pool().node = other
store.set('c:1', ''), store.set('c:2', '')
send = store._send
store._send = lambda method, path: send(method, path if 'limit=' in path else path + '&limit=1')
print(list(store.keys('c:')))`);
    expect(lines).toEqual(["['c:1', 'c:2']"]);
  });

  it('logs a warning and keeps following while all nodes are down', async () => {
    const lines = await python(`
warnings = threading.Semaphore(0)
logging.getLogger('raftkv').addFilter(lambda record: warnings.release())
threading.Thread(target=next, args=[Store([down], timeout=0).follow('a')], daemon=True).start()
print(warnings.acquire(timeout=60) and warnings.acquire(timeout=60))`);
    expect(lines).toEqual(['True']);
  });

  it("returns a counter's new number, and never that of a later write", async () => {
    const lines = await python(`
print(store.sum('n', 5), store.sum('n', -2))
lose_next_response('POST', lambda: store.sum('n', 10))
print(store.sum('n'), store.get('n').value)`);
    expect(lines).toEqual(['5 3', '4 14']);
  });

  it.each([
    ['sum', 'POST', `store.sum(key, **options)`],
    ['set', 'POST', `store.set(key, '1', ttl=600, **options)`],
    ['delete', 'DELETE', `store.delete(key, **options)`],
    ["a lock's commit", 'POST', `held.commit(operations, **options)`],
    [
      'transact',
      'POST',
      `store.commit(failure.operations, **options) if options else store.transact([key], lambda _: operations)`,
    ],
  ])('lets the caller retry %s after an unknown outcome', async (_, method, call) => {
    const lines = await python(`
import pickle
store, key = Store([node], timeout=0), str(uuid.uuid4())
operations, write = [{'op': 'sumup', 'key': key}], lambda **options: ${call}
with store.lock('lock:retry', ttl=600) as held:
    lose_next_response('${method}', lambda: store.set(key, '7'))
    try: write()
    except RaftkvError as error: failure = pickle.loads(pickle.dumps(error))
    write(request_id=failure.request_id)
print(failure.code, store.get(key).value)`);
    expect(lines).toEqual(['OUTCOME_UNKNOWN 7']);
  });

  it("takes the caller's own ID, and never reports that its write was not done", async () => {
    const lines = await python(`
for own in uuid.uuid4(), 'a b/#1', 0:
    store.commit([{'op': 'sumup', 'key': 'own'}], request_id=own)
    store.commit([{'key': 'own', 'op': 'sumup'}], request_id=own)
report(lambda: store.sum('own', request_id=''))
report(lambda: Store([down], timeout=0).sum('own', request_id=own))
print(store.get('own').value)`);
    expect(lines.map((line) => line.split(':')[0])).toEqual(['REQUEST_INVALID', 'OUTCOME_UNKNOWN', '3']);
  });

  it('sends no write on a connection that was closed while idle', async () => {
    const lines = await python(`
store.get('a')
[idle] = store._pool().idle[node]
idle.sock.sendall(b'OPTIONS /items HTTP/1.1\\r\\nHost: localhost\\r\\nConnection: close\\r\\n\\r\\n')
while idle.sock.recv(4096): pass
report(lambda: store.set('a', '1', ttl=0))`);
    expect(lines).toEqual([expect.stringMatching(/^REQUEST_INVALID/)]);
  });

  it.runIf(process.platform === 'linux').each([
    ['its own', ''],
    ['a shared', 'inherited = connection.sock.dup()'],
  ])('discards the unsent bytes of a copy that it gives up on %s socket', async (_, share) => {
    const lines = await python(`
frozen = socket.create_server(('127.0.0.1', 0))
frozen.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
address = '%s:%d' % frozen.getsockname()
store, connection = Store([address], timeout=0), http.client.HTTPConnection(address, timeout=0.2)
connection.connect()
${share}
store._pool().idle[address].append(connection)
ports = ':%04X 0100007F:%04X' % (connection.sock.getsockname()[1], frozen.getsockname()[1])
with suppress(RaftkvError): store.set('a', 'x' * 100_000)
is_sending, deadline = lambda: ports in open('/proc/net/tcp').read(), time.monotonic() + 20
while is_sending() and time.monotonic() < deadline: time.sleep(0.05)
print(is_sending())`);
    expect(lines).toEqual(['False']);
  });

  it('warns once if it waits for a lock whose key holds data', async () => {
    const lines = await python(`
logging.getLogger('raftkv').addFilter(lambda record: print(record.getMessage()))
store.set('account', '1')
with store.lock('lock:account', ttl=600):
    for key in 'lock:account', 'account', 'account':
        with suppress(TimeoutError), store.lock(key, ttl=600, wait=0.2): pass`);
    expect(lines).toEqual([expect.stringMatching(/'account', whose item never expires.*'lock:account'/)]);
  });

  it('deletes an item only once although the response is lost', async () => {
    const lines = await python(`
store.delete('missing')
store.set('d', 'old')
lose_next_response('DELETE', lambda: store.set('d', 'newer'))
store.delete('d')
print(store.get('d').value)`);
    expect(lines).toEqual(['newer']);
  });

  it('reports the original failure of a transaction whose response is lost', async () => {
    const lines = await python(`
lose_next_response('POST', lambda: store.set('absent', 'present'))
report(lambda: store.commit([{'op': 'replace', 'key': 'absent', 'value': 'replaced'}]))
print(store.get('absent').value)`);
    expect(lines).toEqual([expect.stringMatching(/^NOT_COMMITTED/), 'present']);
  });

  it.each([400, 401, 403, 413, 503])('reports an unknown outcome if a %i follows a lost response', async (status) => {
    const lines = await python(`
raftkv._random.choice = lambda nodes: nodes[0]
rejecting = serve(${status}, b'{"code": "ANY", "error": "rejected", "remedy": ""}')
store = Store([node, rejecting], timeout=3600)
pauses = iter([0, 3600])
raftkv._pause = lambda: skip(next(pauses))
lose_next_response('POST')
report(lambda: store.set('rejected', '1'))`);
    expect(lines).toEqual([expect.stringMatching(/^OUTCOME_UNKNOWN.*rejected/)]);
  });

  it('resends a write for less than ten minutes after its first possible effect, with any timeout', async () => {
    const lines = await python(`
raftkv._pause = lambda: skip(50)
send, sent_at, outage_end = http.client.HTTPConnection.request, [], time.monotonic() + 3600
def fail(connection, method, *request):
    if time.monotonic() < outage_end: raise ConnectionRefusedError()
    send(connection, method, *request)
    if method == 'POST':
        sent_at.append(time.monotonic())
        connection.getresponse().read()
        raise ConnectionResetError()
http.client.HTTPConnection.request = fail
report(lambda: Store([node], timeout=math.inf).sum('patient'))
print(50 < sent_at[-1] - sent_at[0] < 600, store.get('patient').value)`);
    expect(lines).toEqual([expect.stringMatching(/^OUTCOME_UNKNOWN/), 'True 1']);
  });

  it('retries a lock for its whole timeout, with a new ID before ten minutes have passed', async () => {
    const lines = await python(`
raftkv._pause = lambda: skip(100)
store, sent_at, started_at = Store([serve(504, b'')], timeout=3600), {}, time.monotonic()
attempt = store._attempt
def record(node, method, path, *request):
    sent_at.setdefault(re.search('requestId=[^&]+', path)[0], []).append(time.monotonic())
    return attempt(node, method, path, *request)
store._attempt = record
report(lambda: store.lock('patient', ttl=5, wait=0).__enter__())
print(time.monotonic() - started_at >= 3600, max(times[-1] - times[0] for times in sent_at.values()) < 600)`);
    expect(lines).toEqual([expect.stringMatching(/^NOT_DONE/), 'True True']);
  });

  it('ends a running follow when its permission is withdrawn', async () => {
    const lines = await python(`
denying = Store([serve(403, b'{"code":"ACCESS_REFUSED","error":"denied","remedy":"Ask"}')], timeout=120)
streams = iter([lambda prefix: [{}], denying._snapshots])
denying._snapshots = lambda prefix: next(streams)(prefix)
following = denying.follow('a')
report(lambda: next(following))
report(lambda: next(following))`);
    expect(lines).toEqual(['{}', 'ACCESS_REFUSED: denied. Ask']);
  });

  it('commits no operations, only checks, or the operations of a generator', async () => {
    const lines = await python(`
print(store.commit([]), store.transact([], lambda: []), store.transact(['unset'], lambda _: []))
print(store.commit({'op': 'set', 'key': key, 'value': key} for key in 'xy'), store.get('y').value)`);
    expect(lines).toEqual(['[] [] []', "['stored', 'stored'] y"]);
  });

  it('stores 900 kB of non-ASCII text', async () => {
    const lines = await python(`store.set('text', 'я' * 450_000)\nprint(store.get('text').value == 'я' * 450_000)`);
    expect(lines).toEqual(['True']);
  });

  it('deletes items and waits for a held lock in a full store', async () => {
    const lines = await python(`
store.set('small', '1')
for size in range(19, -1, -1):
    while store._send('PUT', f'/items/{uuid.uuid4().hex[:8]}', b'x' * 2 ** size).status == 204: pass
report(lambda: store.set('larger', 'x' * 200))
try: store.lock('small', ttl=5, wait=0.2).__enter__()
except TimeoutError: print('held')
store.delete('small')
print(store.get('small'))`);
    expect(lines).toEqual([expect.stringContaining('outOfMemory'), 'held', 'None']);
  });
});

describe.skipIf(!hasPython)('the Python client without space for request IDs', () => {
  useNode({ settings: { limits: { itemBytesMax: 64 * 1024, storeBytesMax: 1024 * 1024 } } });

  const fillThrough = (address: string) =>
    python(`
store = Store([${address}], timeout=0)
try:
    while True: store.commit([{'op': 'delete', 'key': str(i)} for i in range(1000)])
except RaftkvError as error:
    assert 'records of request IDs are full' in str(error), error
    print(error.code, error.reason)`);

  it('reports the reason', async () => {
    expect(await fillThrough('node')).toEqual(['NOT_DONE REQUEST_IDS_FULL']);
  });

  for (const proxy of HTTP_PROXIES)
    it.skipIf(!proxy.isInstalled)(`reports an unknown outcome behind ${proxy.name}, which resends writes`, async () => {
      const { httpPort = 0, adminPort } = cluster.node(1);
      const config = readFileSync(new URL(`../../deploy/proxies/${proxy.file}`, import.meta.url), 'utf8');
      const port = await spawnProxy(proxy, config, Array(3).fill({ httpPort, adminPort }));
      await expect.poll(() => ask(port, 'GET /items')).toMatchObject({ status: 200 });
      expect(await fillThrough(`'127.0.0.1:${port}'`)).toEqual(['OUTCOME_UNKNOWN REQUEST_IDS_FULL']);
    });
});

describe.skipIf(!hasPython)('the Python client with TLS and passwords', () => {
  useNode({ secure: true });

  it.each([
    ['no TLS', '[node], timeout=0', /^NOT_DONE.*`tls`/],
    [
      'no client certificate',
      `[node], tls=ssl.create_default_context(cafile='certs/ca.crt'), timeout=0`,
      /^(TLS_REFUSED|NOT_DONE).*`tls`/,
    ],
    ['the admin port', '[admin], tls=tls', /^MESSAGE_INVALID.*httpPort/],
    ['no password', '[node], tls=tls', /^ACCESS_REFUSED.*requires a username/],
    [
      'a trailing newline',
      `[node], tls=tls, user='${USER}', password='${PASSWORD}\\n'`,
      /^ACCESS_REFUSED.*is wrong.*newline/,
    ],
  ])('names the setting to check for %s', async (_, options, message) => {
    expect(await python(`${PYTHON_TLS}\nreport_all_calls(Store(${options}))`)).toEqual(forAllCalls(message));
  });

  it('moves past a node with a wrong certificate, password file or port', async () => {
    const lines = await python(`${PYTHON_TLS}
def refusing(certificate):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(f'certs/{certificate}.crt', f'certs/{certificate}.key')
    return serve(401, b'{"code": "ACCESS_REFUSED", "error": "", "remedy": ""}', context)
raftkv._random.choice = lambda nodes: nodes[0]
for wrong in refusing('client'), refusing('node-1'), admin:
    new = lambda: Store([wrong, down, node], tls=tls, user='${USER}', password='${PASSWORD}', timeout=120)
    with new().lock('lock', ttl=600): print(new().sum('n'), new().get('n').value, next(new().follow('n'))['n'].value)`);
    expect(lines).toEqual(['1 1 1', '2 2 2', '3 3 3']);
  });
});
