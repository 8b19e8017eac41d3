// The image's health check: requests /livez at the admin address that cluster.json gives this container's node.
// To request another probe, pass its path: node health.js /readyz
import { readFileSync } from 'node:fs';

const [path = '/livez'] = process.argv.slice(2);
const { RAFTKV_CONFIG: file = '/etc/raftkv/cluster.json', RAFTKV_ID: given } = process.env;
const { nodes, tls } = JSON.parse(readFileSync(file, 'utf8').replace(/^\uFEFF/, ''));
// Without RAFTKV_ID, read the id from the command line of the node, which is PID 1.
const id = Number(given ?? /\0--id[=\0](\d+)/.exec(readFileSync('/proc/1/cmdline', 'latin1'))?.[1]);
const { host, listenHost = host, adminListenHost = listenHost, adminPort } = nodes.find((node) => node.id === id);
// Once TLS is configured, which always takes a CA, the admin port uses it unless it is set to `plain`.
const { RAFTKV_TLS_CA: ca = tls?.ca, RAFTKV_TLS_ADMIN: mode = tls?.admin } = process.env;
const isPlain = ca === undefined || mode === 'plain';
const { get } = await import(isPlain ? 'node:http' : 'node:https');
// A probe sends no secrets, so it does not need to verify the certificate.
const request = get({ host: adminListenHost, port: adminPort, path, rejectUnauthorized: false }, (response) =>
  process.exit(response.statusCode === 200 ? 0 : 1),
);
request.on('error', () => process.exit(1));
