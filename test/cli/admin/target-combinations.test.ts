import { copyFileSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, expect, it, vi } from 'vitest';
import { RaftkvError } from '../../../src/base/errors.ts';
import { type ClientTarget, loadClientTarget } from '../../../src/cli/admin/client-target.ts';
import { currentLogin } from '../../../src/cli/admin/credentials.ts';
import { TREE_VARIABLE } from '../../../src/cli/processes/process-tree.ts';
import { closedPort } from '../../support/closed-port.ts';
import { runCommandInProcess } from '../../support/command-in-process.ts';
import { serveScript } from '../commands/copy/scripted-server.ts';

/** Every combination of the options, variables and files that name a cluster or a user. */

type ClusterName = 'live' | 'staging';
const CLUSTERS: readonly ClusterName[] = ['live', 'staging'];

/** One way to name a cluster, a user, or both. A configuration has the login of `ops`, but does not name that user. */
interface Choice {
  readonly cluster?: ClusterName;
  readonly user?: string;
}

interface Combination {
  readonly option?: Choice & { readonly flag: 'config' | 'url' | 'credentials' };
  readonly RAFTKV_CONFIG?: Choice;
  readonly RAFTKV_URL?: Choice;
  readonly RAFTKV_CREDENTIALS?: Choice;
  readonly RAFTKV_AUTH_FILE?: Choice;
  readonly file?: Choice;
}

const configs = CLUSTERS.map((cluster) => ({ cluster }));
const DIMENSIONS = {
  option: [
    { flag: 'config', cluster: 'staging' },
    { flag: 'url', cluster: 'staging', user: 'ada' },
    { flag: 'credentials', cluster: 'staging', user: 'app' },
  ],
  RAFTKV_CONFIG: configs,
  RAFTKV_URL: [...configs, ...CLUSTERS.map((cluster) => ({ cluster, user: 'reader' }))],
  RAFTKV_CREDENTIALS: CLUSTERS.map((cluster) => ({ cluster, user: 'app' })),
  RAFTKV_AUTH_FILE: [{ user: 'shop' }],
  file: [{ cluster: 'live' }],
};
const COMBINATIONS = Object.entries(DIMENSIONS).reduce<Combination[]>(
  (all, [name, choices]) => all.flatMap((each) => [each, ...choices.map((choice) => ({ ...each, [name]: choice }))]),
  [{}],
);

const TLS_HANDSHAKE = '\x16';

const original = process.cwd();
const ports = { live: 0, staging: 0 };
let root: string;

beforeAll(async () => {
  root = mkdtempSync(join(tmpdir(), 'raftkv-target-'));
  await runCommandInProcess(['init', '--tls', '--nodes', '1', '--out', join(root, 'tls.json')]);
  await runCommandInProcess(['certs', '--config', join(root, 'tls.json'), '--out', join(root, 'certs')]);
  for (const user of ['ops', 'shop']) writeFileSync(join(root, user), `${user}:${user}-secret\n`, { mode: 0o600 });
  for (const name of ['empty', ...CLUSTERS]) mkdirSync(join(root, name));
});
beforeEach(async () => {
  for (const cluster of CLUSTERS) await serve(cluster);
});
afterEach(() => {
  vi.unstubAllEnvs();
  vi.restoreAllMocks();
  process.chdir(original);
});
afterAll(() => rmSync(root, { recursive: true }));

/** Starts a node that only identifies itself. Its directory has both a configuration and the credentials of `app`. */
async function serve(cluster: ClusterName): Promise<void> {
  const clientPort = await serveScript(
    (line) => (line === 'stats raftkv' ? `STAT node_id 1\r\nSTAT cluster ${cluster}\r\nEND\r\n` : `MN ${cluster}\r\n`),
    // A credentials directory implies TLS, whose handshake would otherwise wait for its timeout.
    (socket) => socket.once('data', (text: string) => text.startsWith(TLS_HANDSHAKE) && socket.destroy()),
  );
  ports[cluster] = clientPort;
  const write = (name: string, text: string) => writeFileSync(join(root, cluster, name), text, { mode: 0o600 });
  const nodes = [{ id: 1, host: '127.0.0.1', clientPort, peerPort: closedPort(1), adminPort: closedPort(2) }];
  write('cluster.json', JSON.stringify({ cluster, authFile: '../ops', nodes }));
  write('options.json', JSON.stringify({ nodes: [`127.0.0.1:${clientPort}`], user: 'app' }));
  write('password', 'app-secret');
  write('client.pem', ['crt', 'key'].map((kind) => readFileSync(join(root, `certs/client.${kind}`))).join('\n'));
  copyFileSync(join(root, 'certs/ca.crt'), join(root, cluster, 'ca.crt'));
}

const directoryOf = ({ cluster }: Choice) => join(root, cluster ?? 'empty');
const configOf = (choice: Choice) => join(directoryOf(choice), 'cluster.json');
const urlOf = ({ cluster = 'live', user }: Choice) =>
  `raftkv://${user === undefined ? '' : `${user}:${user}-secret@`}127.0.0.1:${ports[cluster]}`;

function enter(combination: Combination): void {
  const { RAFTKV_CONFIG, RAFTKV_URL, RAFTKV_CREDENTIALS, RAFTKV_AUTH_FILE, file = {} } = combination;
  vi.unstubAllEnvs();
  vi.stubEnv('RAFTKV_CONFIG', RAFTKV_CONFIG && configOf(RAFTKV_CONFIG));
  vi.stubEnv('RAFTKV_URL', RAFTKV_URL && urlOf(RAFTKV_URL));
  vi.stubEnv('RAFTKV_CREDENTIALS', RAFTKV_CREDENTIALS && directoryOf(RAFTKV_CREDENTIALS));
  vi.stubEnv('RAFTKV_AUTH_FILE', RAFTKV_AUTH_FILE && join(root, 'shop'));
  process.chdir(directoryOf(file));
}

/** Returns null if the command refuses. */
async function loadTarget(option?: Combination['option']): Promise<ClientTarget | null> {
  vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const hasConfigOption = option?.flag === 'config';
  const config = hasConfigOption ? configOf(option) : process.env['RAFTKV_CONFIG'];
  try {
    return await loadClientTarget({
      config: config ?? 'cluster.json',
      url: option?.flag === 'url' ? urlOf(option) : undefined,
      credentials: option?.flag === 'credentials' ? directoryOf(option) : undefined,
      invocation: { config, hasConfigOption },
    });
  } catch (error) {
    if (error instanceof RaftkvError) return null;
    throw error;
  }
}

function describeTarget(target: ClientTarget | null): string {
  const [node] = target?.nodes ?? [];
  if (node === undefined) return 'refused';
  const cluster = CLUSTERS.find((name) => ports[name] === node.address.port);
  return `${currentLogin(node.login)?.split(' ')[0] ?? 'anonymous'}@${cluster}`;
}

/** The manual's promise: options override variables, and whatever else is named must agree. */
function promisedTarget(combination: Combination): string {
  const { option, RAFTKV_CONFIG, RAFTKV_URL, RAFTKV_CREDENTIALS, RAFTKV_AUTH_FILE, file } = combination;
  if (option !== undefined) return `${option.user ?? RAFTKV_AUTH_FILE?.user ?? 'ops'}@${option.cluster}`;
  const config = RAFTKV_CONFIG ?? file;
  const application = { ...RAFTKV_CREDENTIALS, ...RAFTKV_URL };
  const clusters = new Set([config?.cluster, application.cluster].filter(Boolean));
  const users = new Set([RAFTKV_AUTH_FILE?.user, application.user].filter(Boolean));
  if (clusters.size !== 1 || users.size > 1) return 'refused';
  return `${[...users][0] ?? (config === undefined ? 'anonymous' : 'ops')}@${[...clusters][0]}`;
}

function enterChildOf({ environment }: ClientTarget, directory: Choice): void {
  for (const [name, value] of Object.entries({ ...environment, [TREE_VARIABLE]: 'run' })) vi.stubEnv(name, value);
  process.chdir(directoryOf(directory));
}

it('a command for the client port uses the named cluster and user, or refuses', async () => {
  for (const combination of COMBINATIONS) {
    enter(combination);
    const actual = describeTarget(await loadTarget(combination.option));
    expect(actual, JSON.stringify(combination)).toBe(promisedTarget(combination));
  }
});

it('a child of `lock` or `follow` gets the same cluster and user, in any directory', async () => {
  for (const combination of COMBINATIONS.filter((each) => promisedTarget(each) !== 'refused')) {
    enter(combination);
    const parent = await loadTarget(combination.option);
    for (const directory of [combination.file ?? {}, {}]) {
      if (parent !== null) enterChildOf(parent, directory);
      expect(describeTarget(await loadTarget()), JSON.stringify(combination)).toBe(promisedTarget(combination));
    }
  }
});

it.each<[Combination, Choice, string]>([
  [{ file: { cluster: 'live' } }, { cluster: 'staging' }, 'anonymous@staging'],
  [{ RAFTKV_CONFIG: { cluster: 'live' } }, { cluster: 'staging' }, 'refused'],
  [{ RAFTKV_CONFIG: { cluster: 'live' } }, { cluster: 'live', user: 'reader' }, 'reader@live'],
  [
    { option: { flag: 'config', cluster: 'live' }, RAFTKV_URL: { cluster: 'staging' } },
    { cluster: 'staging' },
    'refused',
  ],
])('under %j, a child that sets RAFTKV_URL to %j is %s', async (combination, url, expected) => {
  enter(combination);
  const parent = await loadTarget(combination.option);
  if (parent !== null) enterChildOf(parent, combination.file ?? {});
  vi.stubEnv('RAFTKV_URL', urlOf(url));
  expect(describeTarget(await loadTarget())).toBe(expected);
});

async function runAdminCommand(line: string): Promise<string> {
  const { stdout, stderr } = await runCommandInProcess(line.split(' '));
  return stdout + stderr;
}

it("a command for the admin port runs only as the configuration's user, on the named cluster", async () => {
  for (const combination of COMBINATIONS.filter(({ option }) => (option?.flag ?? 'config') === 'config')) {
    enter(combination);
    const { option, RAFTKV_CONFIG, file } = combination;
    const output = await runAdminCommand(
      option === undefined ? 'status --json' : `status --json -c ${configOf(option)}`,
    );
    const [user = '', cluster] = promisedTarget(combination).split('@');
    const mayRun = (option ?? RAFTKV_CONFIG ?? file) !== undefined && ['ops', 'shop'].includes(user);
    expect(/"cluster": "(\w+)"/.exec(output)?.[1], JSON.stringify(combination)).toBe(mayRun ? cluster : undefined);
  }
});

it.each([
  'status',
  'top',
  'slowlog',
  'check',
  'changes',
  'undo --since 1m',
  'member list',
  'member remove 1',
  'upgrade finish',
  'snapshot save backup',
  'snapshot save --at latest backup',
  'export --at latest out',
  'archive status',
  'archive verify',
])('`%s` refuses a variable that names another cluster or user, unless it has --config', async (line) => {
  enter({ RAFTKV_CONFIG: { cluster: 'live' }, RAFTKV_URL: { cluster: 'staging' } });
  expect(await runAdminCommand(line)).toContain('RAFTKV_URL names cluster staging');
  enter({ file: { cluster: 'live' }, RAFTKV_CREDENTIALS: { cluster: 'live' } });
  expect(await runAdminCommand(line)).toContain('RAFTKV_CREDENTIALS has a login of user app');
  expect(await runAdminCommand(`${line} --config cluster.json`)).not.toContain('RAFTKV_CREDENTIALS');
});

it.each([
  ['ops', undefined, 'ops ops-secret'],
  ['ops', 'ops-secret', 'ops ops-secret'],
  ['ops', 'wrong', 'ops wrong'],
  ['reader', 'reader-secret', 'reader reader-secret'],
  ['reader', undefined, undefined],
  [undefined, 'reader-secret', undefined],
])('beside a configuration, the user %s and the password %s log in as %s', async (user, password, login) => {
  enter({ file: { cluster: 'live' } });
  vi.stubEnv('RAFTKV_URL', user && `raftkv://${user}@127.0.0.1:${ports.live}`);
  vi.stubEnv('RAFTKV_PASSWORD', password);
  const [node] = (await loadTarget())?.nodes ?? [];
  expect(node && currentLogin(node.login)).toBe(login);
});

it('refuses a URL whose cluster is not the one in RAFTKV_CLUSTER', async () => {
  enter({ RAFTKV_URL: { cluster: 'live' } });
  vi.stubEnv('RAFTKV_CLUSTER', 'staging');
  expect(await runCommandInProcess(['cli', 'get', 'a'])).toMatchObject({
    code: 65,
    stderr: expect.stringContaining('in cluster live, but RAFTKV_CLUSTER is staging'),
  });
});

it.each([{}, { file: { cluster: 'live' } }] as const)(
  "says that the auth file starts with another user than the URL's, with %j",
  async (combination) => {
    enter(combination);
    writeFileSync(join(root, 'users'), 'ops:ops-secret\nshop:shop-secret\n', { mode: 0o600 });
    vi.stubEnv('RAFTKV_AUTH_FILE', join(root, 'users'));
    vi.stubEnv('RAFTKV_URL', `raftkv://shop@127.0.0.1:${ports.live}`);
    const invocation = { config: undefined, hasConfigOption: false };
    await expect(loadClientTarget({ config: 'cluster.json', invocation })).rejects.toMatchObject({
      code: 'CONFIG_INVALID',
      message: "the URL names user shop without a password, but the auth file's first user is ops",
    });
  },
);
