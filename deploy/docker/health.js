// The image's health check: requests /livez at the admin address that cluster.json gives this container's node.
import { readFileSync } from 'node:fs';

const { RAFTKV_CONFIG: file = '/etc/raftkv/cluster.json', RAFTKV_ID: given, RAFTKV_TLS_ADMIN: security } = process.env;
const { nodes, tls } = JSON.parse(readFileSync(file, 'utf8').replace(/^\uFEFF/, ''));
// Without RAFTKV_ID, read the id from the command line of the node, which is PID 1.
const id = Number(given ?? /\0--id[=\0](\d+)/.exec(readFileSync('/proc/1/cmdline', 'latin1'))?.[1]);
const { host, listenHost = host, adminListenHost = listenHost, adminPort } = nodes.find((node) => node.id === id);
const isPlain = (security ?? tls?.admin ?? 'plain') === 'plain';
const { get } = await import(isPlain ? 'node:http' : 'node:https');
// A liveness check sends no secrets, so it does not need to verify the certificate.
const request = get({ host: adminListenHost, port: adminPort, path: '/livez', rejectUnauthorized: false }, (response) =>
  process.exit(response.statusCode === 200 ? 0 : 1),
);
request.on('error', () => process.exit(1));
