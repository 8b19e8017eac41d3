import { describe, expect, it } from 'vitest';
import { findUnshareOptions } from '../support/namespaces.ts';
import { createProject } from '../support/project.ts';

/**
 * Users' scripts that edit a generated cluster.json. Each runs in its own network namespace, where the default ports
 * are free and `NETWORK` is this machine's address.
 */

const NETWORK = '192.0.2.1';
const UNSHARE = findUnshareOptions(['sh', '-c', 'ip link set lo up && jq --version && curl --version']);

const PRELUDE = `
  set -e
  ip link set lo up
  ip address add ${NETWORK}/32 dev lo
  rm cluster.json
  file=cluster.json
  export RAFTKV_TRUSTED_NETWORK=true
  edit() { jq "$1" $file >edited && mv edited $file; }
  start() {
    : >log
    raftkv spawn >>log 2>&1 &
    until grep -q 'the cluster is serving' log; do kill -0 $! || { cat log; exit 1; }; sleep 0.1; done
  }
  put() { if curl -fs -X PUT -d x "http://$1/items/a" >/dev/null; then echo "$1 stores"; else echo "$1 is closed"; fi; }
  warnings() { jq -r 'select(.level == "warn") | .msg | select(test("without HTTP"))' log; }
  link() { jq -r 'select(.msg == "the cluster is serving") | "spawn links to \\(.dataPage)"' log; }
  live_link() { sed -n '/^data: /{s///p;q}' <(curl -sN "http://$1/events") | jq -r '"live page links to \\(.http.port)"'; }
`;
const RESTRICT = `edit '.nodes[] += {host: "${NETWORK}", clientListenHost: "127.0.0.1", adminListenHost: "127.0.0.1"}'`;
const movePorts = (by: number) => `(.clientPort, .peerPort, .adminPort) += ${by}`;

/** Returns the lines that the script prints. */
async function run(script: string): Promise<string[]> {
  const project = await createProject();
  const shell = project.start(['unshare', ...(UNSHARE ?? []), 'bash', '-c', `${PRELUDE}${script}`]);
  const code = await new Promise((resolve) => shell.child.once('close', resolve));
  expect(code, shell.output()).toBe(0);
  return shell.output().trimEnd().split('\n');
}

describe.skipIf(UNSHARE === undefined)('HTTP ports (needs network namespaces, ip, jq and curl)', () => {
  describe('that nobody asked for', () => {
    it.each([
      ['init', 'raftkv init --nodes 1 >/dev/null'],
      [
        'a first spawn',
        "start; kill $!; wait; rm -r raftkv-data/node-*; file=raftkv-data/cluster.json; edit '.nodes |= .[:1]'",
      ],
    ])('stay on loopback with the client port, after %s', async (_, create) => {
      const script = `${create}; ${RESTRICT}; start; put ${NETWORK}:15211; put 127.0.0.1:15211; link; warnings`;
      expect(await run(script)).toEqual([
        `${NETWORK}:15211 is closed`,
        '127.0.0.1:15211 stores',
        'spawn links to http://127.0.0.1:15211/data',
      ]);
    });

    it("do not keep a second cluster from serving, and nothing links to the first one's", async () => {
      const script = `
        mkdir second; raftkv init --nodes 1 >/dev/null; (cd second; raftkv init --nodes 1 >/dev/null)
        start; put 127.0.0.1:15211; live_link 127.0.0.1:13211
        cd second; edit '.nodes[] |= (${movePorts(100)})'; start
        raftkv cli incr n; warnings; link; live_link 127.0.0.1:13311; grep '"httpPort"' log || true`;
      expect(await run(script)).toEqual([
        '127.0.0.1:15211 stores',
        'live page links to 15211',
        '1',
        expect.stringMatching(/^serving without HTTP: cannot listen on 127.0.0.1:15211/),
        'spawn links to null',
        'live page links to null',
      ]);
    });

    it('get a warning from status if they are skipped, which changes no exit code', async () => {
      const script = `
        mkdir second; raftkv init --nodes 1 >/dev/null; (cd second; raftkv init --nodes 1 >/dev/null)
        status() { raftkv status --strict --wait >table; grep HTTP table || echo none; }
        start; status
        cd second; edit '.nodes[] |= (${movePorts(100)})'; start
        status; raftkv status --json | jq -r '.nodes[0].httpWarning'`;
      expect(await run(script)).toEqual([
        'none',
        expect.stringMatching(/^Warning: node 1 is serving without HTTP .*127.0.0.1:15211.*another cluster/),
        expect.stringMatching(/^serving without HTTP/),
      ]);
    });

    it('move with a script that replaces the first occurrence of the port', async () => {
      const replace = `fs.writeFileSync('$file', fs.readFileSync('$file', 'utf8').replace('15211', 8080))`;
      const script = `raftkv init --nodes 1 >/dev/null; node -e "${replace}"; start; put 127.0.0.1:8080`;
      expect(await run(script)).toEqual(['127.0.0.1:8080 stores']);
    });

    it('stay with the original of a copied node', async () => {
      const script = `
        raftkv init --nodes 1 >/dev/null; edit '.nodes += [.nodes[-1] | .id += 1 | ${movePorts(1)}]'
        start; warnings; live_link 127.0.0.1:13211; live_link 127.0.0.1:13212`;
      expect(await run(script)).toEqual([
        'serving without HTTP: httpPort 15211 has another use in the configuration',
        'live page links to 15211',
        'live page links to null',
      ]);
    });

    it('follow the client port to a new host', async () => {
      const script = `raftkv init --nodes 1 >/dev/null; edit '.nodes[].host = "${NETWORK}"'; start`;
      expect(await run(`${script}; put ${NETWORK}:15211; warnings`)).toEqual([`${NETWORK}:15211 stores`]);
    });

    it('are left out with --no-http', async () => {
      const script = 'raftkv init --nodes 1 --no-http >/dev/null; start; put 127.0.0.1:15211; warnings';
      expect(await run(script)).toEqual(['127.0.0.1:15211 is closed']);
    });
  });

  it.each([
    ['with --http', 'raftkv init --nodes 1 --http >/dev/null', 15211],
    ['by changing them', "raftkv init --nodes 1 >/dev/null; edit '.nodes[].httpPort = 8080'", 8080],
  ])('that the user asked for %s listen on host, or fail', async (_, create, port) => {
    const script = `
      ${create}; ${RESTRICT}; start; put ${NETWORK}:${port}; warnings
      mkdir second; cp cluster.json second; cd second; edit '.nodes[] |= (${movePorts(100)})'
      raftkv node --id 1 >log || tail -n 1 log | jq -r .code`;
    expect(await run(script)).toEqual([`${NETWORK}:${port} stores`, 'PORT_UNAVAILABLE']);
  });
});
