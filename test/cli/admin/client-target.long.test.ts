import { afterAll, beforeAll, beforeEach, expect, it } from 'vitest';
import { ApplicationMachine } from '../../support/application-machine.ts';
import { type Cluster, startCluster } from '../../support/cluster.ts';
import { PASSWORD, USER } from '../../support/secure-cluster.ts';
import { serveScript } from '../commands/copy/scripted-server.ts';
import { serveCluster } from '../served-cluster.ts';

let cluster: Cluster;
let machine: ApplicationMachine;
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
  await cluster.command('cli', 'set', 'a', 'x');
});
afterAll(() => cluster.stop());
beforeEach(() => {
  machine = new ApplicationMachine(cluster);
});

it.each([
  ['raftkv cli keys', /^a$/m],
  ['raftkv export | raftkv import -', /from cluster test/],
  ['raftkv usage --json', /"cluster": "test"/],
  ['raftkv cli set b:1 x && raftkv cli delete --prefix b: --yes', /deleted 1 item/],
  ['RAFTKV_PASSWORD= RAFTKV_AUTH_FILE=../passwords raftkv cli get a', /^x$/],
])("runs `%s` with an application's URL and certificate", async (script, output) => {
  expect(await machine.run(script)).toEqual([0, expect.stringMatching(output)]);
});

it('copies into the cluster of a URL', async () => {
  const { port, send } = await serveCluster();
  await send('set copied 0 0 1', 'x');
  expect(await machine.run(`raftkv copy --from 127.0.0.1:${port}`)).toEqual([0, expect.stringContaining('Copied 1 ')]);
});

it("accepts an application's certificate in a configuration, but not for the admin port", async () => {
  const script = `unset RAFTKV_URL RAFTKV_PASSWORD; RAFTKV_CONFIG=${cluster.operatorFile} raftkv`;
  expect(await machine.run(`${script} cli get a`)).toEqual([0, 'x']);
  expect(await machine.run(`${script} member list`)).toEqual([1, expect.stringContaining('of an operator')]);
});

it.each([
  ['a generated', 'options.json', 'options.mjs'],
  ['an older', 'options.mjs', 'options.json'],
])('connects with %s clients/USER directory', async (_, used, unused) => {
  const script = `set -e; unset RAFTKV_URL RAFTKV_PASSWORD RAFTKV_TLS_CA RAFTKV_TLS_CLIENT_CERT RAFTKV_TLS_CLIENT_KEY
    cd "$(mktemp -d -p ..)"
    raftkv init --production --hosts db-1,db-2,db-3 >/dev/null
    mv production/clients/app .
    sed -i -E 's/"db-.:[0-9]+"/"${cluster.addresses[0]}"/g; s/"app"/"${USER}"/' app/${used}
    rm app/${unused}
    cp ../certs/ca.crt app; awk 1 ../certs/client.* >app/client.pem; echo ${PASSWORD} >app/password
    raftkv lock --credentials app lock:a -- sh -c 'cd /; raftkv cli get a'
    export RAFTKV_CONFIG=${cluster.operatorFile} RAFTKV_CREDENTIALS=app
    raftkv lock lock:a -- sh -c 'cd /; raftkv cli get a'
    echo wrong >app/password; raftkv cli get a`;
  expect(await machine.run(script)).toEqual([65, expect.stringMatching(/^xx.*ACCESS_REFUSED/s)]);
});

it("uses a URL's login with the certificates of a configuration, also in the command of `lock`", async () => {
  const script = `unset RAFTKV_TLS_CA RAFTKV_TLS_CLIENT_CERT RAFTKV_TLS_CLIENT_KEY; export RAFTKV_CONFIG=${cluster.operatorFile};`;
  expect(await machine.run(`${script} raftkv lock lock:b -- sh -c 'cd /; raftkv cli get a'`)).toEqual([0, 'x']);
  expect(await machine.run(`${script} RAFTKV_PASSWORD=wrong raftkv cli get a`)).toEqual([
    65,
    expect.stringContaining('ACCESS_REFUSED'),
  ]);
});

it('never prints the password of a URL', async () => {
  const urls = cluster.addresses.map((address) => `--url raftkvs://${USER}:${PASSWORD}@${address}`);
  expect(await machine.run(`raftkv bench ${urls.join(' ')}`)).toEqual([2, expect.not.stringContaining(PASSWORD)]);
  const result = await machine.run(
    `raftkv bench ${urls[0]} --json --seconds 1 --warmup 0 --keys 1 --connections 1 --rate 20`,
  );
  expect(result[1]).toContain('"connections":1');
  expect(result[1]).not.toContain(PASSWORD);
});

it('rejects a URL that leads to another kind of server', async () => {
  const port = await serveScript(() => 'ERROR\r\n');
  const result = await machine.run(`env -i PATH="$PATH" raftkv cli --url raftkv://127.0.0.1:${port} set a 1`);
  expect(result).toEqual([65, expect.stringContaining('WRONG_CLUSTER')]);
});
