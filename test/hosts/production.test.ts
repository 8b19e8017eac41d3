import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { until } from '../support/cluster.ts';
import {
  blocksOf,
  connectApplication,
  follow,
  hosts,
  installCluster,
  invocationOn,
  nextReport,
  ON_MACHINE,
  operate,
  restoreBlock,
  runAsSteps,
  status,
  untilArchived,
  useHosts,
} from './operator.ts';

/**
 * Runs the guides' code blocks marked `production`, unchanged, through the life of one cluster. An application writes
 * throughout, and must see no failed call while a majority of the nodes is up.
 */

const SERVERS = ['backup-1', 'db-1', 'db-2', 'db-3'];

/** Reads a key over one new connection, with the credentials in a directory on the application's machine. */
function readWith(directory: string, key: string): Promise<string> {
  const script = `import { connect } from 'raftkv'; import options from './${directory}/options.mjs';
    const store = connect(options);
    console.log(await store.get('${key}').catch((error) => error.code));
    await store.close();`;
  return hosts.run('app-1', `node --input-type=module --eval "${script}"`);
}

/** Returns the status code that Prometheus would get. */
function scrape(url: string): Promise<string> {
  const script = `const { readFileSync } = require('node:fs');
    const options = { ca: readFileSync('ca.crt'), auth: 'prometheus:' + readFileSync('password', 'utf8').trim() };
    require('node:${url.split(':')[0]}').get('${url}', options, (response) => console.log(response.resume().statusCode));`;
  return operate(`cd clients/prometheus; node --eval "${script}"`);
}

describe('an operator who follows the guides', () => {
  useHosts(['laptop', 'app-1', ...SERVERS, 'db-4']);
  runAsSteps();

  it('installs a cluster whose secrets only the services can read', async () => {
    await installCluster('current');
    expect(await status()).toMatchObject({ voters: [1, 2, 3] });
    await hosts.run('db-2', `sudo -u raftkv raftkv status --wait ${ON_MACHINE}`);
    await expect(hosts.run('db-2', 'cat /etc/raftkv/users.txt')).rejects.toThrow('Permission denied');
    expect(await hosts.run('db-2', 'ls -A')).not.toContain('raftkv');
  });

  it('connects an application, which is confined to its prefix', async () => {
    await connectApplication();
    expect(await readWith('credentials', 'other:key')).toBe('ACCESS_REFUSED\n');
  });

  it('lets Prometheus scrape every target, but not download the data', async () => {
    const { scrape_configs } = parse(await operate('cat clients/prometheus/prometheus.yml'));
    await untilArchived('started');
    const codes: string[] = [];
    for (const { scheme = 'http', static_configs } of scrape_configs)
      for (const target of static_configs[0].targets) codes.push(await scrape(`${scheme}://${target}/metrics`));
    expect(codes).toEqual(Array(4).fill('200\n'));
    expect(await scrape('https://db-1:13211/snapshot')).toBe('403\n');
  });

  it('passes the restore drill', async () => {
    expect(await follow('production', 'Test a restore')).toMatch(/The archive is intact.*^hello/ms);
  });

  it("cannot push another cluster's files to these machines", async () => {
    const push = hosts.run('laptop', 'raftkv init --production --cluster shop --hosts db-1 --out again; again/push.sh');
    await expect(push).rejects.toThrow('nothing was changed');
  });

  it('restarts every service', async () => {
    const before = await Promise.all(SERVERS.map(invocationOn));
    await operate(blocksOf('production', 'Change the cluster')[0]);
    for (const host of SERVERS) expect(before).not.toContain(await invocationOn(host));
  });

  it('reboots one machine at a time', async () => {
    for (const host of SERVERS) {
      await hosts.reboot(host);
      expect(await status()).toMatchObject({ voters: [1, 2, 3] });
    }
    await untilArchived('rebooted');
  });

  it('has systemd restart a killed node and a killed archiver', async () => {
    for (const host of ['backup-1', 'db-1'])
      await hosts.run(host, "sudo kill -KILL $(systemctl show --property MainPID --value 'raftkv*.service')");
    expect(await status()).toMatchObject({ voters: [1, 2, 3] });
    await untilArchived('killed');
  });

  it.each(['reboot', 'crash'] as const)('loses no acknowledged write if all machines %s at once', async (stop) => {
    await Promise.all(SERVERS.map((host) => hosts[stop](host)));
    expect(await status()).toMatchObject({ voters: [1, 2, 3] });
    // Calls may time out during the outage.
    expect(await nextReport?.()).toMatchObject({ lost: 0 });
    await untilArchived(stop);
  });

  it("changes a node's admin port", async () => {
    await operate(`sed -zi 's/13211/13212/3' cluster.json; ./push.sh; ssh db-3 sudo systemctl restart raftkv@3`);
    await operate('raftkv member update 3');
    expect(await status()).toMatchObject({ voters: [1, 2, 3] });
    expect(await scrape('https://db-3:13212/metrics')).toBe('200\n');
  });

  it('replaces a dead machine', async () => {
    await hosts.reimage('db-2');
    await expect(operate('raftkv status --wait 1')).rejects.toThrow(/Gave up after 1 s: node \d is unreachable/);
    await follow('membership', 'Replace a node');
    expect(await status()).toMatchObject({ voters: [1, 3, 4] });
  });

  it("rotates the application's password", async () => {
    await hosts.run('app-1', 'cp -r credentials old');
    await follow('security', 'Rotate a password');
    await until(
      'the revocation',
      async () => (await readWith('old', 'app:greeting')) === 'ACCESS_REFUSED\n' || undefined,
    );
  });

  it('adds a user, and removes it', async () => {
    await operate(`raftkv bundle --new-password partner
      node --eval "const permissions = require('./permissions.json'); permissions.users.partner = { read: ['app:'] };
        fs.writeFileSync('permissions.json', JSON.stringify(permissions))"
      ./push.sh; rsync -a clients/partner/ app-1:partner/`);
    const untilRead = (output: string) =>
      until(output, async () => (await readWith('partner', 'app:greeting')) === `${output}\n` || undefined);
    await untilRead('hello');
    await follow('security', 'Remove a user');
    await untilRead('ACCESS_REFUSED');
    expect(await operate('ls clients')).toBe('app\nprometheus\n');
  });

  it("rotates the operator's password, which the archiver uses", async () => {
    await operate('raftkv bundle --new-password ops; ./push.sh; raftkv bundle --drop-old-passwords ops; ./push.sh');
    await untilArchived('rotated');
  });

  it.each([
    ['Renew certificates', 'node-1.crt'],
    ['Rotate the CA', 'ca.crt'],
  ])('follows "%s"', async (heading, file) => {
    const read = () => hosts.run('db-1', `sudo cat /etc/raftkv/certs/${file}`);
    const before = await read();
    await follow('security', heading);
    expect(await read()).not.toContain(before.trim());
    expect(await readWith('credentials', 'app:greeting')).toBe('hello\n');
  });

  it('undoes a mistake', async () => {
    await operate(
      '(umask 077; grep ^app: users.txt > ../app.txt); RAFTKV_AUTH_FILE=../app.txt raftkv cli set app:prices:tea 0',
    );
    await operate(`${blocksOf('production', 'Undo mistaken writes')[0]} --apply`);
    expect(await readWith('credentials', 'app:prices:tea')).toMatch(/^(null|undefined)\n$/);
  });

  it('restores after losing all nodes, and the application and the archiver resume', async () => {
    const before = await nextReport?.();
    expect(before?.failures).toEqual([]);
    await untilArchived('doomed');
    const nodes = ['db-1', 'db-3', 'db-4'];
    await Promise.all(nodes.map((host) => hosts.reimage(host)));
    for (const host of nodes) await operate(`ssh-keygen -R ${host}`);
    await operate(blocksOf('backup-and-restore', 'Find the newest data')[0]);
    await operate(restoreBlock('archive.snapshot'));
    // Calls fail during the outage, and the archive may lack the writes after the marker.
    expect((await nextReport?.())?.lowest).toBeGreaterThan(before?.count ?? Number.NaN);
    expect(await status()).toMatchObject({ voters: [1, 3, 4] });
    expect(await operate('raftkv cli get marker')).toBe('doomed');
    await untilArchived('restored');
  });
});
