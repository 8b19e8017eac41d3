import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { findNode, type LoadOptions, loadConfig } from '../../src/config/load.ts';
import { listenHost } from '../../src/config/schema.ts';

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-config-'));
});
afterAll(() => rmSync(folder, { recursive: true }));

const node = (id: number, changes: object = {}) => ({
  id,
  host: '127.0.0.1',
  clientPort: 11_000 + id,
  peerPort: 12_000 + id,
  adminPort: 13_000 + id,
  ...changes,
});
const valid = { cluster: 'demo', nodes: [node(1), node(2), node(3)] };

type Extra = Partial<Omit<LoadOptions, 'file'>>;

function load(content: unknown, extra: Extra = {}) {
  const file = join(folder, 'cluster.json');
  writeFileSync(file, typeof content === 'string' ? content : JSON.stringify(content));
  return loadConfig({ file, environment: {}, ...extra });
}

function failure(content: unknown, extra: Extra = {}): RaftkvError {
  try {
    load(content, extra);
  } catch (error) {
    if (error instanceof RaftkvError) return error;
    throw error;
  }
  throw new Error('the configuration was accepted');
}

/** The listed problems, one per line. */
const problems = (content: unknown, extra: Extra = {}) =>
  failure(content, extra)
    .message.split('\n')
    .slice(1)
    .map((line) => line.trim());

describe('a valid configuration', () => {
  it('has every default filled in', () => {
    const { config, warnings } = load(valid);
    expect(warnings).toEqual([]);
    expect(config).toMatchObject({
      cluster: 'demo',
      dataDir: join(folder, 'data'),
      heartbeatIntervalMs: 100,
      electionTimeoutMs: 300,
      requestTimeoutMs: 10_000,
      walSegmentBytes: 64 * 1024 * 1024,
      snapshotLogBytes: 128 * 1024 * 1024,
      checkpointIntervalMs: 600_000,
      slowRequestMs: 100,
      logLevel: 'info',
      limits: { itemBytesMax: 1024 * 1024, storeBytesMax: 1024 ** 3, pendingWriteBytesMax: 64 * 1024 * 1024 },
    });
  });

  it('resolves authFile against the config file, or against the working directory if set by a variable', () => {
    expect(load(valid).config).not.toHaveProperty('authFile');
    expect(load({ ...valid, authFile: 'passwords' }).config.authFile).toBe(join(folder, 'passwords'));
    const environment = { RAFTKV_AUTH_FILE: 'passwords' };
    expect(load(valid, { environment }).config.authFile).toBe(resolve('passwords'));
  });

  it('defaults every TLS port to mutual, and resolves TLS paths against the config file', () => {
    const { config } = load({ ...valid, tls: { ca: 'ca.crt', cert: '/etc/node-{id}.crt', key: 'k' } });
    expect(config.tls).toEqual({
      ca: join(folder, 'ca.crt'),
      cert: resolve(folder, '/etc/node-{id}.crt'),
      key: join(folder, 'k'),
      clients: 'mutual',
      admin: 'mutual',
      peers: 'mutual',
    });
  });

  it.each([
    [{ ca: 'a', cert: 'b' }, 'tls.key: is missing; it must be the path of a file'],
    [{ ca: 'a', cert: 'b', key: 'c', peer: 'plain' }, 'tls.peer: is unknown; did you mean peers?'],
    [{ ca: 'a', cert: 'b', key: 'c', peers: 'encrypted' }, 'tls.peers: must be one of mutual, plain, not "encrypted"'],
    [{ ca: 'a', cert: 'b', key: 'c', clientKey: 'd' }, 'tls: must have both clientCert and clientKey, or neither'],
  ])('rejects tls %j', (tls, problem) => {
    expect(problems({ ...valid, tls })).toEqual([problem]);
  });

  it.each([
    ['connectionIdleMsMax', 0, 604_800_000],
    ['unsentBytesMax', 4096, 1024 ** 3],
    ['multiGetLineBytesMax', 4096, 64 * 1024 ** 2],
    ['watchersMax', 0, 1000],
    ['watchedBytesMax', 4096, 1024 ** 3],
  ])('accepts limits.%s from %i to %i, and rejects values outside that range', (name, min, max) => {
    for (const value of [min, max])
      expect(load({ ...valid, limits: { [name]: value } }).config.limits).toHaveProperty(name, value);
    for (const value of [min - 1, max + 1]) {
      expect(problems({ ...valid, limits: { [name]: value } })).toEqual([
        expect.stringContaining(`limits.${name}: must be`),
      ]);
    }
  });

  it('is deeply frozen', () => {
    const { config } = load(valid);
    for (const part of [config, config.nodes, config.nodes[0], config.limits]) expect(Object.isFrozen(part)).toBe(true);
  });

  it('looks up a node by id', () => {
    const { config } = load(valid);
    expect(findNode(config, 2)?.clientPort).toBe(11_002);
    expect(findNode(config, 9)).toBeUndefined();
  });

  it.each(['cluster.json', 'examples/one-node.json', 'examples/five-nodes.json', 'examples/secure.json'])(
    '%s, as shipped, loads',
    (file) => {
      const { config, warnings } = loadConfig({ file: resolve(import.meta.dirname, '../..', file), environment: {} });
      expect(warnings).toEqual([]);
      expect(config.dataDir).toMatch(/[/\\]data/);
    },
  );

  it('may begin with a byte order mark', () => {
    expect(load(`\uFEFF${JSON.stringify(valid)}`).config.cluster).toBe('demo');
  });

  it.each(['localhost', 'node-1.example.org', '::1', '10.0.0.1', 'raft_1'])('accepts the host %s', (host) => {
    expect(load({ cluster: 'demo', nodes: [node(1, { host })] }).config.nodes[0]?.host).toBe(host);
  });
});

describe('the listen address of a node', () => {
  it('defaults to host, and can be overridden for all ports or per port', () => {
    const nodes = [node(1), node(2, { listenHost: '::' }), node(3, { listenHost: '0.0.0.0', adminListenHost: '::1' })];
    const { config } = load({ ...valid, nodes });
    const ports = ['client', 'peer', 'admin'] as const;
    expect(config.nodes.map((one) => ports.map((port) => listenHost(one, port)))).toEqual([
      ['127.0.0.1', '127.0.0.1', '127.0.0.1'],
      ['::', '::', '::'],
      ['0.0.0.0', '0.0.0.0', '::1'],
    ]);
  });
});

describe('precedence', () => {
  it('is default, file, environment, flag', () => {
    const file = { ...valid, logLevel: 'warn' };
    const environment = { RAFTKV_LOG_LEVEL: 'error' };
    expect(load(valid).config.logLevel).toBe('info');
    expect(load(file).config.logLevel).toBe('warn');
    expect(load(file, { environment }).config.logLevel).toBe('error');
    expect(load(file, { environment, flags: { logLevel: 'debug' } }).config.logLevel).toBe('debug');
  });

  it('resolves dataDir against the config file, or against the working directory if overridden', () => {
    const file = { ...valid, dataDir: 'd' };
    expect(load(file).config.dataDir).toBe(join(folder, 'd'));
    expect(load(file, { environment: { RAFTKV_DATA_DIR: 'e' } }).config.dataDir).toBe(resolve('e'));
    expect(load(file, { flags: { dataDir: 'f' } }).config.dataDir).toBe(resolve('f'));
    expect(load(file, { flags: { dataDir: '/abs' } }).config.dataDir).toBe(resolve('/abs'));
  });

  it('lets a flag override an invalid environment variable', () => {
    const { config } = load(valid, { environment: { RAFTKV_LOG_LEVEL: 'loud' }, flags: { logLevel: 'debug' } });
    expect(config.logLevel).toBe('debug');
  });

  it('overrides one limit from the environment and keeps the other limits from the file', () => {
    const environment = { RAFTKV_LIMITS_ITEM_BYTES_MAX: '2048' };
    const { config } = load({ ...valid, limits: { connectionsMax: 7 } }, { environment });
    expect(config.limits).toMatchObject({ itemBytesMax: 2048, connectionsMax: 7 });
  });
});

describe('errors are reported with their field path', () => {
  const withNode = (changes: object) => ({ ...valid, nodes: [node(1), node(2, changes), node(3)] });
  it.each<[what: string, content: unknown, problem: RegExp]>([
    ['not an object', [], /^must be an object with cluster and nodes, not \[\]$/],
    ['no cluster', { nodes: valid.nodes }, /^cluster: is missing; it must be 1 to 64 letters/],
    [
      'a bad cluster name',
      { ...valid, cluster: 'my cluster' },
      /^cluster: must be 1 to 64 letters.*, not "my cluster"$/,
    ],
    ['a long cluster name', { ...valid, cluster: 'x'.repeat(65) }, /^cluster: must be 1 to 64/],
    ['no nodes', { cluster: 'demo' }, /^nodes: is missing; it must be a list of nodes$/],
    ['an empty list of nodes', { ...valid, nodes: [] }, /^nodes: must name at least one node, not \[\]$/],
    [
      'too many nodes',
      { ...valid, nodes: Array.from({ length: 16 }, (_, i) => node(i + 1)) },
      /^nodes: must name at most 15/,
    ],
    [
      'a node that is not an object',
      { ...valid, nodes: [node(1), 7, node(3)] },
      /^nodes\[1\]: must be an object.*, not 7$/,
    ],
    [
      'a missing port',
      withNode({ peerPort: undefined }),
      /^nodes\[1\]\.peerPort: is missing; it must be a port number from 1/,
    ],
    [
      'a port of a wrong type',
      withNode({ clientPort: '11211' }),
      /^nodes\[1\]\.clientPort: must be a port number.*, not "11211"$/,
    ],
    [
      'a port out of range',
      withNode({ adminPort: 65_536 }),
      /^nodes\[1\]\.adminPort: must be .* from 1 to 65535, not 65536$/,
    ],
    ['a fraction', withNode({ id: 1.5 }), /^nodes\[1\]\.id: must be a whole number from 1 to 65535, not 1\.5$/],
    ['node 0', withNode({ id: 0 }), /^nodes\[1\]\.id: must be a whole number from 1 /],
    ['a bad host', withNode({ host: 'a b' }), /^nodes\[1\]\.host: must be a host name or an IP address, not "a b"$/],
    [
      'a wildcard address',
      withNode({ host: '0.0.0.0' }),
      /^nodes\[1\]\.host: must be an address at which .* use listenHost/,
    ],
    ['a bad listening host', withNode({ adminListenHost: '' }), /^nodes\[1\]\.adminListenHost: must be a host name/],
    ['half an address', withNode({ host: '10.0.0' }), /^nodes\[1\]\.host: must be a host name or an IP address/],
    ['a duplicate id', withNode({ id: 1 }), /^nodes\[1\]\.id: is 1, the same as nodes\[0\]\.id$/],
    [
      'a duplicate address',
      withNode({ clientPort: 11_001 }),
      /^nodes\[1\]\.clientPort: 127\.0\.0\.1:11001 is already used by nodes\[0\]\.clientPort$/,
    ],
    [
      'an address under two kinds',
      withNode({ peerPort: 13_003 }),
      /^nodes\[2\]\.adminPort: 127\.0\.0\.1:13003 is already used by nodes\[1\]\.peerPort$/,
    ],
    [
      'a probe port that has another use',
      withNode({ probePort: 13_002 }),
      /^nodes\[1\]\.probePort: 127\.0\.0\.1:13002 is already used by nodes\[1\]\.adminPort$/,
    ],
    [
      'an HTTP port that has another use',
      withNode({ httpPort: 13_002 }),
      /^nodes\[1\]\.httpPort: 127\.0\.0\.1:13002 is already used by nodes\[1\]\.adminPort$/,
    ],
    [
      'an origin with a path',
      { ...valid, httpOrigins: ['https://shop.example', 'https://shop.example/'] },
      /^httpOrigins\[1\]: must be an origin as browsers send it, such as https:\/\/shop\.example, not "https/,
    ],
    [
      'an address under two names',
      withNode({ host: 'LocalHost', clientPort: 11_001 }),
      /^nodes\[1\]\.clientPort: LocalHost:11001 is already used/,
    ],
    [
      'one port twice in a node',
      withNode({ clientPort: 5, peerPort: 5 }),
      /^nodes\[1\]\.peerPort: 127\.0\.0\.1:5 is already used by nodes\[1\]\.clientPort$/,
    ],
    [
      'an unknown field',
      { ...valid, electionTimeout: 5 },
      /^electionTimeout: is unknown; did you mean electionTimeoutMs\?$/,
    ],
    ['an unknown field with no similar name', { ...valid, zebra: 5 }, /^zebra: is unknown$/],
    ['a field whose name has a line break', { ...valid, 'a\nok': 5 }, /^a\\u000aok: is unknown$/],
    [
      'an unknown field of a node',
      withNode({ port: 5, client_port: 1 }),
      /^nodes\[1\]\.client_port: is unknown; did you mean clientPort\?$/,
    ],
    [
      'an unknown limit',
      { ...valid, limits: { itemByteMax: 5 } },
      /^limits\.itemByteMax: is unknown; did you mean itemBytesMax\?$/,
    ],
    ['limits that are not an object', { ...valid, limits: 5 }, /^limits: must be an object, not 5$/],
    [
      'a bad log level',
      { ...valid, logLevel: 'loud' },
      /^logLevel: must be one of debug, info, warn, error, not "loud"$/,
    ],
    ['an empty data directory', { ...valid, dataDir: '' }, /^dataDir: must be the path of a directory, not ""$/],
    [
      'an election timeout that is too short',
      { ...valid, electionTimeoutMs: 299 },
      /^electionTimeoutMs: must be at least 3 times heartbeatIntervalMs \(300\), not 299/,
    ],
    [
      'a short segment',
      { ...valid, walSegmentBytes: 1024 },
      /^walSegmentBytes: must be a whole number of bytes, in steps of 4096, from 33554432 /,
    ],
    [
      'a segment size that is not sector-aligned',
      { ...valid, walSegmentBytes: 64_000_001 },
      /^walSegmentBytes: must be .*steps of 4096,.*, not 64000001$/,
    ],
    [
      'a snapshot threshold that is too small',
      { ...valid, snapshotLogBytes: 1024 ** 2 - 1 },
      /^snapshotLogBytes: must be a whole number of bytes from 1048576 to 68719476736 \(a smaller value causes constant snapshots/,
    ],
    [
      'an item too large for the store',
      { ...valid, limits: { storeBytesMax: 1024 * 1024 } },
      /^limits\.storeBytesMax: must be at least 2 times/,
    ],
    [
      'an item too large for the queue',
      { ...valid, limits: { pendingWriteBytesMax: 1024 * 1024 } },
      /^limits\.pendingWriteBytesMax: must be/,
    ],
  ])('%s', (_what, content, problem) => {
    expect(problems(content)).toContainEqual(expect.stringMatching(problem));
    expect(failure(content).code).toBe('CONFIG_INVALID');
  });

  it('for all invalid fields at once, followed by cross-field conflicts', () => {
    const content = {
      cluster: '?',
      nodes: [node(1), node(1, { host: 5 }), node(3, { adminPort: 11_001 })],
      heartbeatIntervalMs: 200,
    };
    const fields = (raw: object) => problems(raw).map((line) => line.split(':')[0]);
    expect(fields(content)).toEqual(['cluster', 'nodes[1].host']);
    const corrected = { ...content, cluster: 'demo', nodes: [node(1), node(1), node(3, { adminPort: 11_001 })] };
    expect(fields(corrected)).toContain('nodes[2].adminPort');
    expect(fields(corrected)).toContain('electionTimeoutMs');
  });

  it('up to twenty at a time', () => {
    const content = { cluster: 'demo', nodes: Array.from({ length: 15 }, (_, i) => ({ id: i + 1 })) };
    expect(problems(content)).toHaveLength(21);
    expect(problems(content).at(-1)).toBe('… and 40 more');
  });

  it('or with the position of an extremely deeply nested value', () => {
    const file = join(folder, 'deep.json');
    writeFileSync(file, `{"cluster":${'['.repeat(100_000)}${']'.repeat(100_000)}}`);
    expect(() => loadConfig({ file, environment: {} })).toThrow('line 1, column 76: nested more than 64 deep');
  });

  it('under the name of the variable or flag that set it', () => {
    const environment = { RAFTKV_ELECTION_TIMEOUT_MS: '5s', RAFTKV_LIMITS_CONNECTIONS_MAX: '-1' };
    expect(problems(valid, { environment, flags: { dataDir: '' } })).toEqual([
      expect.stringMatching(/^--data-dir \(dataDir\): must be the path of a directory, not ""$/),
      expect.stringMatching(/^RAFTKV_ELECTION_TIMEOUT_MS \(electionTimeoutMs\): must be a whole number.*, not "5s"$/),
      expect.stringMatching(/^RAFTKV_LIMITS_CONNECTIONS_MAX \(limits\.connectionsMax\): must be.*, not -1$/),
    ]);
  });
});

describe('an unusable config file', () => {
  it('fails with CONFIG_NOT_FOUND and a remedy if it does not exist', () => {
    try {
      loadConfig({ file: join(folder, 'none.json'), environment: {} });
      expect.unreachable();
    } catch (error) {
      expect(error).toMatchObject({ code: 'CONFIG_NOT_FOUND', remedy: expect.stringContaining('--config') });
      expect(String(error)).toContain('none.json');
    }
  });

  it('fails with CONFIG_INVALID if it is a directory', () => {
    expect(() => loadConfig({ file: folder, environment: {} })).toThrow(/cannot be read: it is a directory/);
  });

  it('fails with CONFIG_INVALID, line and column if it is not valid JSON', () => {
    expect(failure('{\n  "cluster": "demo",\n  }').message).toMatch(
      /is not valid JSON: line 3, column 3: expected a name in double quotes$/,
    );
  });
});

describe('warnings', () => {
  it.each([
    [2, 'nodes: 2 nodes survive 0 failures, the same as 1; an odd number is better: 1 or 3'],
    [4, 'nodes: 4 nodes survive 1 failure, the same as 3; an odd number is better: 3 or 5'],
  ])('say that %i nodes are no better than one fewer', (count, warning) => {
    const nodes = Array.from({ length: count }, (_, i) => node(i + 1));
    expect(load({ ...valid, nodes })).toMatchObject({ warnings: [warning], usageWarnings: [] });
  });

  it('flag a request timeout that is shorter than an election', () => {
    expect(load({ ...valid, requestTimeoutMs: 500 }).warnings).toEqual([
      expect.stringMatching(/^requestTimeoutMs: 500 is less than twice/),
    ]);
  });

  it('flag an unknown variable and suggest the closest known one', () => {
    const environment = { RAFTKV_LOGGING_LEVEL: 'x', RAFTKV_CONFIG: 'f', RAFTKV_ID: '1', OTHER: 'y', RAFTKV_QQQ: '' };
    expect(load(valid, { environment }).warnings).toEqual([
      'environment: RAFTKV_LOGGING_LEVEL is unknown and has no effect; did you mean RAFTKV_LOG_LEVEL?',
      'environment: RAFTKV_QQQ is unknown and has no effect',
    ]);
  });
});

describe('an unknown variable', () => {
  it.each([
    ['RAFTKV_AUTHFILE', 'RAFTKV_AUTH_FILE'],
    ['RAFTKV_authFile', 'RAFTKV_AUTH_FILE'],
    ['RAFTKV__AUTH-FILE ', 'RAFTKV_AUTH_FILE'],
    ['RAFTKV_AUHT_FILE', 'RAFTKV_AUTH_FILE'],
    ['RAFTKV_AUTH_FILES', 'RAFTKV_AUTH_FILE'],
    ['RAFTKV_PERMISSION_FILE', 'RAFTKV_PERMISSIONS_FILE'],
    ['RAFTKV_DATADIR', 'RAFTKV_DATA_DIR'],
    ['RAFTKV_DATE_DIR', 'RAFTKV_DATA_DIR'],
    ['RAFTKV_TLSCA', 'RAFTKV_TLS_CA'],
    ['RAFTKV_FLUSH_ENABLE', 'RAFTKV_FLUSH_ENABLED'],
    ['RAFTKV_LIMIT_STORE_BYTES_MAX', 'RAFTKV_LIMITS_STORE_BYTES_MAX'],
  ])('is rejected if it is %j, a misspelling of %s', (name, intended) => {
    const extra = { environment: { [name]: 'x' } };
    expect(failure(valid, extra).code).toBe('CONFIG_INVALID');
    expect(problems(valid, extra)).toEqual([`environment: ${name} is unknown; rename it to ${intended}, or unset it`]);
  });

  it.each([
    ['an application', 'HOST HOSTS USER VERSION PORT URLS IDS PASSWORDS CONFIGS CLUSTERS CLUSTER_ID TIMEOUT_MS'],
    ['a script', 'DATA DATA_DIR2 DATA_DIR_1 LOG_FILE LOG_DIR MTLS_CERT COMMIT SEED RUNS SECONDS'],
    ['a newer release', 'TLS_CRL TLS_CN TLS_CLIENT_CA TLS_CLIENT_CRL OAUTH_FILE AUDIT_FILE META_DIR ARCHIVE_URL'],
    ['a newer limit', 'LIMITS_KEY_BYTES_MAX LIMITS_ITEMS_MAX LIMITS_WATCHES_PER_USER_MAX LIMITS_CONNECTIONS_MIN'],
  ])('only gets a warning if it belongs to %s', (_owner, words) => {
    const names = words.split(' ').map((word) => `RAFTKV_${word}`);
    const environment = Object.fromEntries(names.map((name) => [name, '1']));
    expect(load(valid, { environment }).warnings).toEqual(
      names.map((name) => expect.stringContaining(`${name} is unknown and has no effect`)),
    );
  });

  it("is ignored if it has another prefix, like a script's own variables", () => {
    const environment = { raftkv_cluster: 'shop', raftkv_data_dir: '/srv', raftkv_version: '1', RAFT_KV_CLUSTER: 'a' };
    expect(load(valid, { environment }).warnings).toEqual([]);
  });

  it('is ignored if Kubernetes sets it for a Service', () => {
    const environment = {
      RAFTKV_SERVICE_HOST: '10.0.0.1',
      RAFTKV_CLUSTER_PORT: 'tcp://10.0.0.1:11211',
      RAFTKV_ARCHIVE_METRIC_PORT: 'tcp://10.0.0.2:9100',
      RAFTKV_PORT_11211_TCP_ADDR: '10.0.0.1',
    };
    expect(load(valid, { environment }).warnings).toEqual([]);
  });

  it("is ignored if a Service's variable has the name of a setting", () => {
    const portFor = (value: string) =>
      load(valid, { environment: { RAFTKV_ARCHIVE_DIR: 'archive', RAFTKV_ARCHIVE_METRICS_PORT: value } }).config.archive
        ?.metricsPort;
    expect(portFor('tcp://10.0.0.2:9100')).toBeUndefined();
    expect(portFor('9100')).toBe(9100);
  });
});

describe('a hand-edited configuration', () => {
  const withLines = (...lines: string[]) => `{${lines.join(',\n')},\n${JSON.stringify(valid).slice(1)}`;

  it('is rejected for a repeated setting, at any depth', () => {
    const limits = '"limits": { "watchersMax": 1, "watchersMax": 2, "watchersMax": 3 }';
    const text = withLines('"flushEnabled": false', '"flushEnabled": true', limits);
    expect(failure(text).code).toBe('CONFIG_INVALID');
    expect(problems(text)).toEqual([
      'flushEnabled: appears more than once, last in line 2; keep only one',
      'limits.watchersMax: appears more than once, last in line 3; keep only one',
    ]);
    expect(problems(JSON.stringify(valid).replace('"id":2', '"id":2,"id":4'))).toEqual([
      expect.stringMatching(/^nodes\[1\]\.id: appears more than once/),
    ]);
  });

  it('is rejected for a repeated setting that a variable overrides', () => {
    const text = withLines('"logLevel": "warn"', '"logLevel": "info"');
    expect(problems(text, { environment: { RAFTKV_LOG_LEVEL: 'error' } })).toEqual([
      expect.stringMatching(/^logLevel: appears more than once/),
    ]);
  });

  it('may repeat $schema, which is not a setting', () => {
    expect(load(withLines('"$schema": "a"', '"$schema": "b"')).warnings).toEqual([]);
  });

  it('is reported as invalid, however many mistakes it has', { tags: 'long' }, () => {
    expect(failure({ ...valid, nodes: Array(140_000).fill(1) }).code).toBe('CONFIG_INVALID');
  });
});
