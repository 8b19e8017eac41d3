import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type RequestListener } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { devNull, tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it, onTestFinished } from 'vitest';
import { parse, parseAllDocuments } from 'yaml';
import { loadConfig, readEnvironment } from '../src/config/load.ts';
import { newAuthority } from './support/certificates.ts';
import { closedPort } from './support/closed-port.ts';

/**
 * Quick checks of the files in `deploy`. `npm run test:hosts` and `npm run test:kubernetes` run them on real systemd,
 * Kubernetes and Docker Engine.
 */
const root = resolve(import.meta.dirname, '..');
const deploy = join(root, 'deploy');
const readText = (path: string) => readFileSync(join(deploy, path), 'utf8');

const UNIT = 'systemd/raftkv@.service';
const TLS_PATCH = 'kubernetes/tls/statefulset.yaml';

it.each(['docker/Dockerfile', 'docker/health.js', 'docker/compose.yaml', UNIT, TLS_PATCH])(
  '%s sets only variables that exist',
  (path) => {
    const names = readText(path).match(/\bRAFTKV_\w+/g) ?? [];
    expect(names).not.toEqual([]);
    expect(readEnvironment(Object.fromEntries(names.map((name) => [name, 'x']))).warnings).toEqual([]);
  },
);

/** Returns the exit code of the image's health check in the container of node 2. */
async function runHealthCheck(config: object, variables: object = {}, args: string[] = []): Promise<number> {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-health-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'cluster.json');
  writeFileSync(file, JSON.stringify(config));
  const env = { ...variables, RAFTKV_CONFIG: file, RAFTKV_ID: '2' };
  const [code] = await once(spawn(process.execPath, [join(deploy, 'docker/health.js'), ...args], { env }), 'exit');
  return code;
}

describe('the image', () => {
  const dockerfile = readText('docker/Dockerfile');

  it.each([
    ['at its own host only, as with the network of the machine', { host: '127.0.0.5' }, '127.0.0.5'],
    ['at a host that is written with padding and a final dot', { host: ' 127.0.0.5. ' }, '127.0.0.5'],
    ['at all addresses', { host: 'node-2.invalid', listenHost: '0.0.0.0' }, '127.0.0.1'],
  ])('has a working health check for a node that listens %s', async (_, place, at) => {
    const asked: unknown[] = [];
    const server = createServer((request, response) => {
      asked.push(request.url);
      response.writeHead(asked.length === 1 ? 200 : 500).end();
    }).listen(0, at);
    onTestFinished(() => void server.close());
    await once(server, 'listening');
    const { port } = server.address() as AddressInfo;
    // Containers often inherit a proxy, which cannot reach the node.
    const proxy = { HTTP_PROXY: `http://127.0.0.1:${closedPort()}`, NODE_USE_ENV_PROXY: '1' };
    const check = () => runHealthCheck({ nodes: [{ id: 1 }, { id: 2, ...place, adminPort: port }] }, proxy);
    expect([await check(), await check(), asked]).toEqual([0, 1, ['/livez', '/livez']]);
    server.close();
    await once(server, 'close');
    expect(await check()).toBe(1);
  });

  const files = { ca: 'ca.crt', cert: 'node.crt', key: 'node.key' };
  it.each([
    ['in the file', files, {}, true],
    ['in variables', undefined, { RAFTKV_TLS_CA: 'a', RAFTKV_TLS_CERT: 'b', RAFTKV_TLS_KEY: 'c' }, true],
    ['except on the admin port', { ...files, admin: 'plain' }, {}, false],
    ['that a variable turns off for the admin port', files, { RAFTKV_TLS_ADMIN: 'plain' }, false],
    ['that a quoted variable turns off', files, { RAFTKV_TLS_ADMIN: '"plain"\r' }, false],
  ])('has a working readiness check with TLS %s', async (_, tls, variables, isSecure) => {
    const respond: RequestListener = ({ url }, response) => response.writeHead(url === '/readyz' ? 200 : 404).end();
    const authority = await newAuthority();
    const server = isSecure ? createSecureServer(await authority.node(2), respond) : createServer(respond);
    onTestFinished(() => void server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    const nodes = [{ id: 2, host: '127.0.0.1', adminPort: (server.address() as AddressInfo).port }];
    expect(await runHealthCheck({ nodes, tls }, variables, ['/readyz'])).toBe(0);
  });

  it('runs on a release of Node.js that raftkv is tested on', () => {
    const [, major = ''] = /^ARG NODE_IMAGE=node:(\d+)/m.exec(dockerfile) ?? [];
    expect(readFileSync(join(root, '.ci/run'), 'utf8')).toMatch(new RegExp(`^NODE_VERSIONS=.*[( ]${major}\\.`, 'm'));
  });

  it('trusts no network, unlike the compose file, which publishes its ports only on loopback', () => {
    expect(dockerfile).not.toContain('TRUSTED_NETWORK');
    const { services } = parse(readText('docker/compose.yaml'), { merge: true });
    const node = { environment: { RAFTKV_TRUSTED_NETWORK: 'true' }, ports: [expect.stringMatching(/^127\.0\.0\.1:/)] };
    expect(Object.values(services)).toMatchObject([node, node, node]);
  });

  it('has a temporary directory, and flush_all disabled, in each node of the compose file', () => {
    const { services } = parse(readText('docker/compose.yaml'), { merge: true });
    const node = { volumes: expect.arrayContaining(['/tmp']), environment: { RAFTKV_FLUSH_ENABLED: 'false' } };
    expect(Object.values(services)).toMatchObject([node, node, node]);
  });
});

/** Old versions of kubectl, which cannot build these overlays, report no Kustomize version. */
const hasKustomize = String(spawnSync('kubectl', ['version', '--client', `--kubeconfig=${devNull}`]).stdout).includes(
  'Kustomize',
);
if (!hasKustomize) console.warn('skipped: building the Kubernetes overlays (there is no recent kubectl)');

describe('the manifests for Kubernetes', () => {
  const { config } = loadConfig({ file: join(deploy, 'kubernetes/base/cluster.json'), environment: {} });
  const text = readText('kubernetes/base/raftkv.yaml');
  const manifests = parseAllDocuments(text).map((document) => document.toJS());
  const find = (kind: string) => manifests.find((manifest) => manifest.kind === kind);

  it.skipIf(!hasKustomize)('build with every overlay, and have only fields that Kubernetes knows', () => {
    const built = readdirSync(join(deploy, 'kubernetes')).flatMap((overlay) =>
      parseAllDocuments(
        execFileSync('kubectl', ['kustomize', join(deploy, 'kubernetes', overlay)], { encoding: 'utf8' }),
      ),
    );
    expect(typeProblems(built.map((document) => typed(document.toJS())))).toBe('');
  });

  it('give commands in a pod a writable temporary directory', () => {
    const { containers, volumes } = find('StatefulSet').spec.template.spec;
    expect(containers[0].volumeMounts).toContainEqual({ name: 'tmp', mountPath: '/tmp' });
    expect(volumes).toContainEqual({ name: 'tmp', emptyDir: {} });
  });

  it('keep the released volume claims, because Kubernetes rejects an update that changes them', () => {
    const archiver = parseAllDocuments(readText('kubernetes/archiver/archiver.yaml')).at(-1)?.toJS();
    const claims = (name: string, storage: string) => [
      { metadata: { name }, spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage } } } },
    ];
    expect(find('StatefulSet').spec.volumeClaimTemplates).toEqual(claims('data', '10Gi'));
    expect(archiver.spec.volumeClaimTemplates).toEqual(claims('archive', '30Gi'));
  });

  it('apply the network policy to the pods of the StatefulSet', () => {
    expect(find('NetworkPolicy').spec.podSelector).toEqual(find('StatefulSet').spec.selector);
  });

  it('give a node the memory that a full store needs', () => {
    // The formula in docs/guides/sizing.md, "Memory".
    const neededMib = (1.5 * config.limits.storeBytesMax) / 1024 ** 2 + 768;
    for (const [, mib] of text.matchAll(/memory: (\d+)Mi/g)) expect(Number(mib)).toBeGreaterThanOrEqual(neededMib);
  });
});

const KUBERNETES_TYPES = dirname(fileURLToPath(import.meta.resolve('kubernetes-types/package.json')));

/** Renders the manifest as a TypeScript constant, typed by the Kubernetes schemas. */
function typed(manifest: { apiVersion: string; kind: string }): string {
  const group = /^(?:([a-z]+)[\w.]*\/)?v1$/.exec(manifest.apiVersion)?.[1] ?? 'core';
  const type = `import(${JSON.stringify(join(KUBERNETES_TYPES, group, 'v1.d.ts'))}).${manifest.kind}`;
  return `void ((_: ${type}) => {})(${JSON.stringify(manifest, null, 1)});`;
}

/** Returns the compiler's diagnostics for a program. Unknown fields in literals are errors. */
function typeProblems(program: readonly string[]): string {
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-manifests-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'manifests.ts');
  writeFileSync(file, program.join('\n'));
  const options = ['--noEmit', '--strict', '--ignoreConfig', '--types', ''];
  return spawnSync(join(root, 'node_modules/.bin/tsc'), [...options, file], { encoding: 'utf8' }).stdout;
}

const hasSystemd = spawnSync('systemd-analyze', ['--version']).status === 0;
if (!hasSystemd) console.warn('skipped: the unit for systemd (there is no systemd-analyze)');

it('the systemd unit sets no variable that keeps this Node.js from starting', () => {
  const settings = [...readText(UNIT).matchAll(/^Environment=(\w+)=(.*)$/gm)];
  const env = Object.fromEntries(settings.map(([, name, value]) => [name, value]));
  expect(Object.keys(env)).toContain('RAFTKV_CONFIG');
  expect(spawnSync(process.execPath, ['--eval', ''], { env, encoding: 'utf8' })).toMatchObject({
    status: 0,
    stderr: '',
  });
});

it('the systemd unit and the StatefulSet disable flush_all', () => {
  expect(readText(UNIT)).toMatch(/^Environment=RAFTKV_FLUSH_ENABLED=false$/m);
  expect(readText('kubernetes/base/raftkv.yaml')).toContain("{ name: RAFTKV_FLUSH_ENABLED, value: 'false' }");
  const environment = { RAFTKV_FLUSH_ENABLED: 'false' };
  expect(loadConfig({ file: join(deploy, 'docker/cluster.json'), environment }).config.flushEnabled).toBe(false);
});

it('a node warns about each setting that its systemd unit overrides', () => {
  const variables = Array.from(readText(UNIT).matchAll(/^Environment=(\w+)=(.*)$/gm), ([, name, value]) => [
    name,
    value,
  ]);
  const folder = mkdtempSync(join(tmpdir(), 'raftkv-unit-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const file = join(folder, 'cluster.json');
  const warningsFor = (settings: object) => {
    writeFileSync(file, JSON.stringify({ ...JSON.parse(readText('docker/cluster.json')), ...settings }));
    return loadConfig({ file, environment: Object.fromEntries(variables) }).warnings;
  };
  expect(warningsFor({ dataDir: '/var/lib/raftkv', flushEnabled: false })).toEqual([]);
  expect(warningsFor({ dataDir: '/mnt/disk', flushEnabled: true })).toEqual([
    expect.stringMatching(/dataDir.*RAFTKV_DATA_DIR|RAFTKV_DATA_DIR.*dataDir/),
    expect.stringContaining('RAFTKV_FLUSH_ENABLED'),
  ]);
});

describe.skipIf(!hasSystemd)('the systemd unit', () => {
  it('is valid and hardened', () => {
    const folder = mkdtempSync(join(tmpdir(), 'raftkv-unit-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    const file = join(folder, 'raftkv@1.service');
    // raftkv is not installed here.
    writeFileSync(file, readText(UNIT).replace('ExecStart=raftkv', `ExecStart=${process.execPath}`));
    const analyze = (...args: string[]) => spawnSync('systemd-analyze', [...args, file], { encoding: 'utf8' });
    expect(analyze('verify')).toMatchObject({ status: 0, stderr: '' });
    // On a scale of 100, an exposure below 20 is "OK".
    expect(analyze('security', '--offline=true', '--threshold=20')).toMatchObject({ status: 0 });
  });
});
