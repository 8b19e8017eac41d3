// The image's health check: requests /livez at the admin address that cluster.json gives this container's node.
// To request another probe, pass its path: node health.js /readyz
import { readFileSync } from 'node:fs';

const [path = '/livez'] = process.argv.slice(2);
// Variables and hosts are normalized as the node normalizes them.
const unquote = (text) => text.trim().replace(/^(["'])(.*)\1$/s, '$2');
const variables = Object.fromEntries(Object.entries(process.env).map(([name, value]) => [name, unquote(value)]));
const { RAFTKV_CONFIG: file = '/etc/raftkv/cluster.json', RAFTKV_ID: given } = variables;
const { nodes, tls } = JSON.parse(readFileSync(file, 'utf8').replace(/^\uFEFF/, ''));
// Without RAFTKV_ID, read the id from the command line of the node, which is PID 1.
const id = Number(given ?? /\0--id[=\0](\d+)/.exec(readFileSync('/proc/1/cmdline', 'latin1'))?.[1]);
const { host, listenHost = host, adminListenHost = listenHost, adminPort } = nodes.find((node) => node.id === id);
const address = adminListenHost.trim().replace(/^\[(.*:.*)\]$|\.$/, '$1');
// Once TLS is configured, which always takes a CA, the admin port uses it unless it is set to `plain`.
const { RAFTKV_TLS_CA: ca = tls?.ca, RAFTKV_TLS_ADMIN: mode = tls?.admin } = variables;
const isPlain = ca === undefined || mode === 'plain';
const { get } = await import(isPlain ? 'node:http' : 'node:https');
// A probe sends no secrets, so it does not need to verify the certificate.
// The default agent would go through HTTP_PROXY if NODE_USE_ENV_PROXY is set.
const request = get({ host: address, port: adminPort, path, rejectUnauthorized: false, agent: false }, (response) =>
  process.exit(response.statusCode === 200 ? 0 : 1),
);
request.on('error', () => process.exit(1));
