import { describe, expect, it } from 'vitest';
import { httpListenHost, yieldsHttpPort } from '../../src/config/http-port.ts';
import { validateConfigObject } from '../../src/config/load.ts';

function load(changes: object[], settings = {}) {
  const nodes = changes.map((change, i) => ({
    ...{ id: i + 1, host: 'db', clientPort: 11 + i, peerPort: 21 + i, adminPort: 31 + i, httpPort: 51 + i },
    ...change,
  }));
  return validateConfigObject({ cluster: 'shop', nodes, optionalHttpPorts: [51, 52], ...settings });
}

describe('an optional HTTP port', () => {
  it.each([
    [{}, 'db'],
    [{ listenHost: '0.0.0.0' }, '0.0.0.0'],
    [{ listenHost: '0.0.0.0', clientListenHost: '::1' }, '::1'],
    [{ clientListenHost: 'db.private' }, 'db.private'],
    [{ clientListenHost: '0.0.0.0' }, 'db'],
    [{ listenHost: '::', clientListenHost: '0.0.0.0' }, '0.0.0.0'],
    [{ host: '127.0.0.1', clientListenHost: 'db' }, '127.0.0.1'],
    [{ clientListenHost: '127.0.0.1', httpListenHost: '0.0.0.0' }, '0.0.0.0'],
  ])('of a node with %j listens on %s', (change, host) => {
    const { config } = load([change]);
    expect(config.nodes.map((node) => httpListenHost(config, node))).toEqual([host]);
  });

  it.each([
    [{ adminPort: 51 }, {}, [1]],
    [{ probePort: 52 }, {}, [2]],
    [{}, { archive: { metricsPort: 51 } }, [1]],
    [{ httpPort: 51 }, {}, [2]],
    [{ httpPort: 51, httpListenHost: 'db' }, {}, [1]],
    [{ httpPort: 51, host: 'other' }, {}, []],
  ])('with %j on node 2 and %j is given up by the nodes %j', (change, settings, ids) => {
    const { config } = load([{}, change], settings);
    expect(config.nodes.filter((node) => yieldsHttpPort(config, node)).map(({ id }) => id)).toEqual(ids);
  });
});
