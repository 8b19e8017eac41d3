import { join } from 'node:path';
import { hostAndPort } from '../../base/addresses.ts';
import { packageFile } from '../../base/package.ts';
import { readTextFile } from '../../config/text-files.ts';
import type { Login } from '../admin/admin-client.ts';
import { CONFIG_FILE } from '../terminal/options.ts';
import {
  CERTS_DIRECTORY,
  type OperatorDirectory,
  PERMISSIONS_FILE,
  UNIT_ARCHIVE,
  USERS_FILE,
} from './operator-directory.ts';
import { formatLogins, newestLogins } from './passwords.ts';

/** Decides which files each machine and client gets. None gets `ca.key`, or a secret that it does not need. */

/** File contents and subdirectories, by name. */
export interface FileTree {
  readonly [name: string]: string | FileTree;
}

const RULE_FILES = ['raftkv.rules.yml', 'raftkv-archive.rules.yml'];

/** Every path that a bundle can have, in any configuration. Directories end with a slash. */
const GENERATED_PATHS = [
  /^machines\/[^/]+\/(install\.sh|units|raftkv(@|-archiver)\.service)?$/,
  /^machines\/[^/]+\/etc\/(bundle-id|cluster\.json|users\.txt|permissions\.json)?$/,
  /^machines\/[^/]+\/etc\/certs\/(ca\.crt|(admin|node-\d+)\.(crt|key))?$/,
  /^clients\/[^/]+\/(ca\.crt|password|client\.pem|options\.(json|mjs|d\.mts))?$/,
  /^clients\/[^/]+\/(prometheus|raftkv(-archive)?\.rules)\.yml$/,
];

export function isGeneratedPath(path: string): boolean {
  return GENERATED_PATHS.some((pattern) => pattern.test(path));
}

export function machineBundles(operator: OperatorDirectory): FileTree {
  const hosts = [...operator.config.nodes.map(({ host }) => host), operator.manifest.archiver];
  return Object.fromEntries(hosts.map((host) => [host, machineBundle(operator, host)]));
}

function machineBundle(operator: OperatorDirectory, host: string): FileTree {
  const { path, configFile, config, manifest, logins, permissionsText } = operator;
  const ids = config.nodes.filter((node) => node.host === host).map(({ id }) => id);
  const hasNode = ids.length > 0;
  const hasArchiver = host === manifest.archiver;
  const units = [...ids.map((id) => `raftkv@${id}`), ...(hasArchiver ? ['raftkv-archiver'] : [])];
  const unitFiles = units.map((unit) => `${unit.replace(/\d+$/, '')}.service`);
  // Commands and the archiver present a node's certificate where there is one.
  const identities = hasNode ? ids.map((id) => `node-${id}`) : ['admin'];
  const certificates = ['ca.crt', ...identities.flatMap((name) => [`${name}.crt`, `${name}.key`])];
  return {
    ...readFiles(packageFile('deploy/systemd'), ['install.sh', ...unitFiles]),
    units: `${units.join('\n')}\n`,
    etc: {
      'bundle-id': `${manifest.id}\n`,
      [CONFIG_FILE]: readTextFile(configFile),
      [USERS_FILE]: formatLogins(hasNode ? logins : logins.slice(0, 1)),
      ...(hasNode && { [PERMISSIONS_FILE]: permissionsText }),
      [CERTS_DIRECTORY]: readFiles(join(path, CERTS_DIRECTORY), certificates),
    },
  };
}

/** Returns a bundle for each user except the operator. */
export function clientBundles(operator: OperatorDirectory): FileTree {
  const clients = newestLogins(operator.logins).slice(1);
  return Object.fromEntries(clients.map((login) => [clientDirectoryOf(login.user), clientBundle(operator, login)]));
}

/** A user name may contain slashes, or be `..`. */
export function clientDirectoryOf(user: string): string {
  return encodeURIComponent(user).replace(/^\./, '%2E');
}

function clientBundle(operator: OperatorDirectory, { user, password }: Login): FileTree {
  const { read = [], write = [], admin } = operator.permissions.users.get(user) ?? {};
  return {
    ...readFiles(join(operator.path, CERTS_DIRECTORY), ['ca.crt']),
    password: `${password}\n`,
    ...(read.length + write.length > 0 && applicationFiles(operator, user)),
    ...(admin === 'monitor' && prometheusFiles(operator, user)),
  };
}

function applicationFiles({ path, config }: OperatorDirectory, user: string): FileTree {
  const nodes = config.nodes.map(({ host, clientPort }) => hostAndPort(host, clientPort));
  const httpNodes = config.nodes.flatMap(({ host, httpPort }) => (httpPort ? hostAndPort(host, httpPort) : []));
  const options = { nodes, user, cluster: config.cluster, ...(httpNodes.length > 0 && { httpNodes }) };
  return {
    // One file, so that a renewal cannot pair a new certificate with an old key.
    'client.pem': Object.values(readFiles(join(path, CERTS_DIRECTORY), ['client.crt', 'client.key'])).join('\n'),
    'options.json': `${JSON.stringify(options, null, 2)}\n`,
    'options.mjs': `// Options for raftkv's connect(). Each new connection rereads the credentials, so replacing them needs no restart.
// The raftkv command reads the nodes and the user from options.json instead.
import { readFileSync } from 'node:fs';

// Editors on Windows add a byte order mark, which TextDecoder removes, and PowerShell writes UTF-16.
function read(name) {
  const bytes = readFileSync(new URL(name, import.meta.url));
  const encoding = { fffe: 'utf-16le', feff: 'utf-16be' }[bytes.toString('hex', 0, 2)] ?? 'utf-8';
  return new TextDecoder(encoding).decode(bytes);
}

export default {
  nodes: ${JSON.stringify(nodes)},
  user: ${JSON.stringify(user)},
  password: () => read('password').trimEnd(),
  tls: () => {
    const pem = read('client.pem');
    return { ca: read('ca.crt'), cert: pem, key: pem };
  },
};
`,
    'options.d.mts': `import type { ConnectOptions } from 'raftkv';

declare const options: ConnectOptions;
export default options;
`,
  };
}

function prometheusFiles({ config, manifest }: OperatorDirectory, user: string): FileTree {
  const metricsPort = config.archive?.metricsPort ?? UNIT_ARCHIVE.metricsPort;
  return {
    ...readFiles(packageFile('deploy/prometheus'), RULE_FILES),
    'prometheus.yml': `# Paths are relative to this file.
global:
  scrape_interval: 15s
rule_files: ${JSON.stringify(RULE_FILES)}
alerting:
  alertmanagers:
    - static_configs:
        # Alerts notify nobody until you list an Alertmanager here, such as "localhost:9093".
        - targets: []
scrape_configs:
  - job_name: raftkv-${config.cluster}
    scheme: https
    tls_config:
      ca_file: ca.crt
    basic_auth:
      username: ${JSON.stringify(user)}
      password_file: password
    static_configs:
      - targets: ${JSON.stringify(config.nodes.map(({ host, adminPort }) => hostAndPort(host, adminPort)))}
  - job_name: archiver-${config.cluster}
    static_configs:
      - targets: ${JSON.stringify([hostAndPort(manifest.archiver, metricsPort)])}
`,
  };
}

function readFiles(directory: string, names: readonly string[]): Record<string, string> {
  return Object.fromEntries(names.map((name) => [name, readTextFile(join(directory, name))]));
}
