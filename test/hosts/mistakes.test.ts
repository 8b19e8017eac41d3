import { beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { until } from '../support/cluster.ts';
import { download, hosts, operate, status, TARBALL, useHosts } from './operator.ts';

/** Unusual machines and an operator's mistakes. Each test starts with a blank `db-1`, for a node and the archiver. */

const INSTALL = `sudo sh -c 'umask 022 && npm install --global ./${TARBALL}'`;
const PUSH_PACKAGE = `./push.sh --package ../${TARBALL}`;
const onServer = (script: string) => hosts.run('db-1', script);

/** Runs a JavaScript statement that changes `config`, the operator's cluster.json. */
const configure = (statement: string) =>
  operate(`node --eval "const config = require('./cluster.json'); ${statement};
    fs.writeFileSync('cluster.json', JSON.stringify(config))"`);

useHosts(['laptop', 'db-1']);
beforeAll(async () => {
  await download('current');
  await hosts.run('laptop', INSTALL);
});
beforeEach(async () => {
  await hosts.reimage('db-1');
  await hosts.run('laptop', 'rm -rf shop .ssh/known_hosts; raftkv init --production --cluster shop --hosts db-1');
});

describe('push.sh --package', () => {
  it('installs the same files as npm', async () => {
    const list = "sudo find /usr/local -path '*raftkv*' -printf '%p %M %u %l\\n' | sort";
    await operate(`${PUSH_PACKAGE}; scp ../${TARBALL} db-1:`);
    const pushed = await onServer(list);
    await onServer(`sudo npm uninstall --global raftkv`);
    expect(await onServer(list)).toBe('');
    await onServer(INSTALL);
    expect(pushed).toBe(await onServer(list));
  });

  it('keeps the installed package if the new one is damaged', async () => {
    await operate(`${PUSH_PACKAGE}; head -c 9999 ../${TARBALL} > damaged.tgz`);
    await expect(operate('./push.sh --package damaged.tgz')).rejects.toThrow('failed on db-1');
    expect(await onServer('raftkv --version')).toBe(await operate('raftkv --version'));
  });

  it('fails if systemd would still run an older installation', async () => {
    await download('previous', 'previous.tgz');
    await operate('./push.sh --package ../previous.tgz');
    await onServer(`cd /usr/local; sudo install -d -m 755 /usr/lib/node_modules
      sudo mv bin/node bin/npm /usr/bin; sudo mv lib/node_modules/npm /usr/lib/node_modules`);
    await expect(operate(`${PUSH_PACKAGE} --start`)).rejects.toThrow(
      'npm installed /usr/bin/raftkv, but systemd would run /usr/local/bin/raftkv',
    );
    await operate(`ssh db-1 sudo rm /usr/local/bin/raftkv; ${PUSH_PACKAGE} --start`);
    expect(await operate('raftkv --version')).toContain((await status()).nodes[0].version);
  });

  it.each([
    ['sudo does not search /usr/local/bin', 'Defaults secure_path=/usr/sbin:/usr/bin', '/etc/sudoers.d/ada'],
    ['npm installs elsewhere', 'prefix=/opt/npm', '/root/.npmrc'],
  ])('lets sudo and systemd find raftkv if %s', async (_, setting, file) => {
    await onServer(`echo ${setting} | sudo tee -a ${file}`);
    await operate(`${PUSH_PACKAGE}; ${PUSH_PACKAGE} --start`);
    expect(await onServer('sudo raftkv --version')).toBe(await operate('raftkv --version'));
  });
});

it('push.sh warns when it replaces a symbolic link, and leaves its target alone', async () => {
  expect(await operate(`${PUSH_PACKAGE} 2>&1`)).not.toContain('symbolic link');
  await onServer('echo shared | sudo tee /srv/shared.json; sudo ln -sf /srv/shared.json /etc/raftkv/cluster.json');
  expect(await operate('./push.sh 2>&1')).toMatch(
    /cluster\.json was a symbolic link.* \/srv\/shared\.json was not updated/,
  );
  expect(await onServer('sudo cat /srv/shared.json')).toBe('shared\n');
  expect(await onServer('sudo cat /etc/raftkv/cluster.json')).toContain('db-1');
});

describe('push.sh --start', () => {
  it.each([
    ['a node', 'config.nodes[0].httpPort = 443'],
    ['the archiver', 'config.archive.metricsPort = 443'],
  ])('shows why %s does not start', async (_, mistake) => {
    await configure(mistake);
    // Holds install.sh's wait for the archiver until it has exited, however slow the machine is.
    const sleep = '#!/bin/sh\nwhile systemctl is-active --quiet raftkv-archiver; do /bin/sleep 0.1; done\n';
    await hosts.run('db-1', 'cat > sleep; sudo install sleep /usr/local/bin', sleep);
    await expect(operate(`${PUSH_PACKAGE} --start`)).rejects.toThrow(/:443.*failed on db-1/s);
  });
});

describe('push.sh --restart', () => {
  it('enables a service that it starts for the first time', async () => {
    await operate(`${PUSH_PACKAGE}; ssh db-1 sudo systemctl start raftkv@1; ./push.sh --restart`);
    expect(await onServer('systemctl is-enabled raftkv@1 raftkv-archiver')).toBe('enabled\nenabled\n');
  });

  it('names the command that repairs a node which it has broken', async () => {
    await operate(`${PUSH_PACKAGE} --start`);
    await configure('config.nodes[0].httpPort = 443');
    await expect(operate('./push.sh --restart')).rejects.toThrow('db-1 failed');
    await configure('delete config.nodes[0].httpPort');
    // Shortens the two minutes that push.sh waits for the cluster.
    const impatient = '#!/bin/sh\n[ "$2" != --wait ] || set -- "$@" 1\nexec /usr/local/bin/raftkv "$@"\n';
    await hosts.run('laptop', 'cat > raftkv; chmod +x raftkv', impatient);
    const message = await operate('PATH=~:$PATH ./push.sh --restart').catch(String);
    expect(message).toMatch(/before the first restart.*run: \.\/push\.sh/s);
    await operate(/\.\/push\.sh .*/.exec(message)?.[0].replace('HOST', 'db-1'));
    expect(await status()).toMatchObject({ voters: [1] });
  });
});

it("a node that is set up by hand warns if Debian's hosts file hides it from its peers", async () => {
  await hosts.run('laptop', `scp ${TARBALL} db-1:`);
  await onServer(`${INSTALL}; RAFTKV_TRUSTED_NETWORK=true raftkv init --hosts db-1,laptop
    sudo useradd --system raftkv
    sudo install -D -m 644 cluster.json /etc/raftkv/cluster.json
    sudo install -m 644 /usr/local/lib/node_modules/raftkv/deploy/systemd/raftkv@.service /etc/systemd/system`);
  const logOfStart = async () => {
    await onServer('sudo systemctl restart raftkv@1');
    const read = 'sudo journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID raftkv@1)';
    return until('the log', async () => /.*"listening"/s.exec(await onServer(read))?.[0]);
  };
  expect(await logOfStart()).toMatch(/127\.0\.1\.1.*listenHost/);
  await onServer(`sudo sed -i 's/"host": "db-1"/&, "listenHost": "0.0.0.0"/' /etc/raftkv/cluster.json`);
  expect(await logOfStart()).not.toContain('listenHost');
});
