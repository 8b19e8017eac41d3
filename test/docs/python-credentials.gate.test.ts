/** Connects examples/raftkv.py to a production setup on loopback, whose credentials `raftkv bundle` then rotates. */
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { connect, type LocalNode, startNode } from '../../src/library/main.ts';
import { type PortBlock, reservePorts } from '../../src/library/ports.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import { platformHas } from '../support/platform.ts';
import { hasPython, runPython } from '../support/python.ts';

const guide = readFileSync(new URL('../../docs/guides/other-languages.md', import.meta.url), 'utf8');
const [, guideProgram = ''] = /^```python tested\n([^`]*from_credentials[^`]*)^```$/m.exec(guide) ?? [];

const HELPERS = `
import queue, raftkv
from pathlib import Path
from raftkv import *
raftkv.NODE_TIMEOUT_SECONDS = 60

def report(call):
    try: print(call())
    except RaftkvError as error: print(error.code, error.reason)

def until(condition):
    while not condition(): time.sleep(0.05)

def is_refused(store):
    try: store.get('app:a')
    except RaftkvError as error: return error.code == 'ACCESS_REFUSED'

def follow(store, key):
    values = queue.Queue()
    def run():
        try:
            for items in store.follow(key): values.put(items[key].value if items else None)
        except RaftkvError as error: values.put(error.code)
    threading.Thread(target=run, daemon=True).start()
    values.get()
    return values
`;

let folder: string;
let block: PortBlock;
let node: LocalNode;
const at = (name: string) => join(folder, name);
const configFile = () => at('shop/cluster.json');
const copyCredentials = () => cpSync(at('shop/clients/app'), at('credentials'), { recursive: true });

async function raftkv(...args: string[]): Promise<void> {
  const { code, stderr } = await runCommandInProcess(args);
  expect(code, stderr).toBe(0);
}
const bundle = (...args: string[]) => raftkv('bundle', '--config', configFile(), ...args);

/** Each `input()` of the program waits for a call of `resume`. */
function start(code: string) {
  const { child } = runPython(`${HELPERS}\n${code}`, folder);
  let stderr = '';
  child.stderr?.on('data', (text) => (stderr += text));
  const lines = createInterface(child.stdout ?? process.stdin)[Symbol.asyncIterator]();
  return {
    nextLine: async (): Promise<string> => (await lines.next()).value ?? stderr,
    resume: () => child.stdin?.write('\n'),
  };
}

describe.runIf(hasPython && platformHas('file modes'))('the Python client with a clients/USER directory', () => {
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'raftkv-python-'));
    block = await reservePorts(4);
    await raftkv('init', '--production', '--http', '--hosts', '127.0.0.1', '--out', at('shop'));
    const config = JSON.parse(readFileSync(configFile(), 'utf8'));
    const [clientPort, peerPort, adminPort, httpPort] = block.ports;
    const nodes = [{ id: 1, host: '127.0.0.1', clientPort, peerPort, adminPort, httpPort }];
    writeFileSync(configFile(), JSON.stringify({ ...config, nodes }));
    writeFileSync(at('shop/local.json'), JSON.stringify({ ...config, nodes, dataDir: at('data') }));
    await bundle();
    copyCredentials();
    node = await startNode({ id: 1, config: at('shop/local.json') });
    await node.serving;
  });
  afterAll(async () => {
    await node?.close();
    block?.release();
    rmSync(folder, { recursive: true });
  });

  it("runs the guide's program, and keeps its directory after a change of the working directory", async () => {
    const { nextLine } = start(`${guideProgram}\nos.chdir('/')\nprint(store.get('app:greeting').value)`);
    expect([await nextLine(), await nextLine()]).toEqual(['hello', 'hello']);
  });

  it.each([
    ['copied in time', true],
    ['copied only after the old one is revoked', false],
  ])('keeps its calls, its follow loop and its lock if a new password is %s', async (_, isInTime) => {
    const key = `app:${isInTime}`;
    const { nextLine, resume } = start(`
store = Store.from_credentials('credentials', timeout=120)
stale = Store(store._nodes, user='app', password=Path('credentials/password').read_text().strip(), tls=store._tls)
values = follow(store, '${key}')
warned = threading.Event()
logging.getLogger('raftkv').addFilter(lambda record: warned.set())
with store.lock('app:lock', ttl=600) as held:
    print('holding')
    until(lambda: is_refused(stale))
    ${isInTime ? '' : 'until(lambda: warned.is_set() or not values.empty())'}
    print('revoked')
    input()
    held.commit([{'op': 'set', 'key': '${key}', 'value': 'rotated'}])
    print(held._renew(), values.get())
print(store.get('app:lock'))`);
    expect(await nextLine()).toBe('holding');
    await bundle('--new-password', 'app');
    const password = readFileSync(at('shop/clients/app/password'), 'utf8').trim();
    const probe = `Store(store._nodes, user='app', password='${password}', tls=store._tls)`;
    await runPython(
      `${HELPERS}\nstore = Store.from_credentials('credentials')\nuntil(lambda: not is_refused(${probe}))`,
      folder,
    );
    if (isInTime) copyCredentials();
    await bundle('--drop-old-passwords', 'app');
    expect(await nextLine()).toBe('revoked');
    if (!isInTime) copyCredentials();
    resume();
    expect([await nextLine(), await nextLine()]).toEqual(['True rotated', 'None']);
  });

  describe.for([
    ['UTF-8', (text: string) => Buffer.from(text)],
    ['UTF-16LE', (text: string) => Buffer.from(text, 'utf16le')],
    ['UTF-16BE', (text: string) => Buffer.from(text, 'utf16le').swap16()],
  ] as const)('whose files were saved on Windows as %s with a byte order mark', ([encoding, encode]) => {
    function resave(directory: string, names: readonly string[]): string {
      cpSync(at('credentials'), at(directory), { recursive: true });
      for (const file of names.map((name) => join(at(directory), name)))
        writeFileSync(file, encode(`\uFEFF${readFileSync(file, 'utf8').replaceAll('\n', '\r\n')}`));
      return at(directory);
    }
    const CERTIFICATES = ['ca.crt', 'client.pem'];

    it('logs in', async () => {
      // OpenSSL reads the certificates from their files, and cannot decode UTF-16.
      resave(`python-${encoding}`, ['password', 'options.json', ...(encoding === 'UTF-8' ? CERTIFICATES : [])]);
      const { nextLine } = start(`report(lambda: Store.from_credentials('python-${encoding}').get('app:a'))`);
      expect(await nextLine()).toBe('None');
    });

    it('logs in through options.mjs too', async () => {
      const directory = resave(`node-${encoding}`, ['password', ...CERTIFICATES]);
      const { default: options } = await import(pathToFileURL(join(directory, 'options.mjs')).href);
      await using store = connect(options);
      expect(await store.get('app:a')).toBeNull();
    });
  });

  it('reads the certificates again for a new connection', async () => {
    const { nextLine } = start(`
import shutil
shutil.copytree('credentials', 'renewed')
store = Store.from_credentials('renewed', timeout=0)
os.remove('renewed/client.pem')
report(lambda: store.get('app:a'))
shutil.copy('credentials/client.pem', 'renewed')
report(lambda: store.get('app:a'))`);
    expect([await nextLine(), await nextLine()]).toEqual(['NOT_DONE None', 'None']);
  });

  it('retries if a password function fails', async () => {
    const { nextLine } = start(`
nodes = json.loads(Path('credentials/options.json').read_text())['httpNodes']
tls = ssl.create_default_context(cafile='credentials/ca.crt')
tls.load_cert_chain('credentials/client.pem')
reads = iter([lambda: 1 / 0, lambda: None, lambda: Path('credentials/password').read_text().strip()])
report(lambda: Store(nodes, user='app', password=lambda: next(reads)(), tls=tls, timeout=120).sum('app:n'))`);
    expect(await nextLine()).toBe('1');
  });

  it('refuses another cluster, and says what to do without HTTP addresses', async () => {
    const { nextLine } = start(`
import shutil
shutil.copytree('credentials', 'other')
file = Path('other/options.json')
options = json.loads(file.read_text())
file.write_text(json.dumps({**options, 'cluster': 'other'}))
report(lambda: Store.from_credentials('other').get('app:a'))
file.write_text(json.dumps({'nodes': options['nodes'], 'user': 'app'}))
report(lambda: Store.from_credentials('other', nodes=options['httpNodes']).get('app:a'))
try: Store.from_credentials('other')
except RaftkvError as error: print(error)`);
    expect([await nextLine(), await nextLine(), await nextLine()]).toEqual([
      expect.stringMatching(/WRONG_CLUSTER$/),
      'None',
      expect.stringMatching(/^CONFIG_INVALID.*httpPort.*push\.sh/),
    ]);
  });
});
