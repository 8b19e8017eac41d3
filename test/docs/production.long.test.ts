import { execFileSync } from 'node:child_process';
import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { readVersion } from '../../src/base/package.ts';
import { buildNextRelease } from '../releases/next.ts';
import { until } from '../support/cluster.ts';
import { type Machines, machinesSkipReason, startMachines } from '../support/machines/machines.ts';

/**
 * Runs the guides' code blocks marked `production`, unchanged, on simulated machines. The tests follow the life of one
 * cluster, so each depends on the earlier ones. An application runs throughout, and must see no failed request.
 */

const skipReason = machinesSkipReason();
if (skipReason !== '') console.warn(`skipped: the production guides (${skipReason})`);

const root = resolve(import.meta.dirname, '../..');
const TARBALL = `raftkv-${readVersion()}.tgz`;
const ON_MACHINE = '--config /etc/raftkv/cluster.json';
const JOURNAL_LINES_SHOWN = 15;

interface Report {
  readonly failures: readonly string[];
  /** The last acknowledged value of the application's counter. */
  readonly count: number;
}

let machines: Machines;
let nextReport: (() => Promise<Report>) | undefined;
let hasFailed = false;

function blocksOf(page: string, heading: string): string[] {
  const sections = readFileSync(join(root, `docs/guides/${page}.md`), 'utf8').split(/^#+ /m);
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? '';
  const blocks = Array.from(section.matchAll(/^```\w+ production\n([\s\S]*?)\n```$/gm), ([, body = '']) => body);
  expect(blocks, `${page}: ${heading}`).not.toEqual([]);
  return blocks;
}

/** The trap stops background jobs, which would otherwise keep a failed script's output open. */
const operate = (script = 'false') =>
  machines.run('laptop', `trap 'jobs -rp | xargs -r kill' EXIT; cd shop\n${script}`);
const follow = (page: string, heading: string) => operate(blocksOf(page, heading).join('\n'));
const status = async () => JSON.parse(await operate('raftkv status --wait --strict --json 2>/dev/null'));
const versions = async () => (await status()).nodes.map(({ version }: { version: string }) => version);
const countLogged = (text: string) =>
  machines
    .journals()
    .flat()
    .filter((line) => line.includes(text)).length;

/** `npm pack` would rebuild dist while other tests use it. */
function pack(project: string, name: string): void {
  const file = machines.homePath('laptop', name);
  const parts = ['-C', project, 'package.json', 'bin', 'dist', '-C', root, 'deploy'];
  execFileSync('tar', ['-czf', file, '--transform=s,^,package/,', '--mode=a+rX', '--exclude=*.map', ...parts]);
  chmodSync(file, 0o644);
}

function startApplication(setup: string): () => Promise<Report> {
  const workload = readFileSync(join(import.meta.dirname, 'production-application.js'), 'utf8');
  const file = machines.homePath('app-1', 'main.mjs');
  writeFileSync(file, `${setup.replace('await store.close();', '')}\n${workload}\nawait runWorkload(store);\n`);
  chmodSync(file, 0o644);
  const child = machines.start('app-1', 'node main.mjs');
  child.stderr.pipe(process.stderr);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async () => {
    child.stdin.write('\n');
    const { value = 'the application has exited' } = await lines.next();
    console.log(value);
    return JSON.parse(value);
  };
}

/** Reads a key over one new connection, with the credentials in a directory on the application's machine. */
function readWith(directory: string, key: string): Promise<string> {
  const script = `import { connect } from 'raftkv'; import options from './${directory}/options.mjs';
    const store = connect(options);
    console.log(await store.get('${key}').catch((error) => error.code));
    await store.close();`;
  return machines.run('app-1', `node --input-type=module --eval "${script}"`);
}

/** Returns the status code that Prometheus would get. */
function scrape(url: string): Promise<string> {
  const script = `const { readFileSync } = require('node:fs');
    const options = { ca: readFileSync('ca.crt'), auth: 'prometheus:' + readFileSync('password', 'utf8').trim() };
    require('node:${url.split(':')[0]}').get('${url}', options, (response) => console.log(response.resume().statusCode));`;
  return operate(`cd clients/prometheus; node --eval "${script}"`);
}

async function untilArchived(key: string, value: string): Promise<void> {
  await operate(`raftkv cli set ${key} ${value}`);
  const read = `ssh backup-1 sudo raftkv export --at latest --offline --prefix ${key} ${ON_MACHINE}`;
  await until('the archiver', async () => (await operate(read).catch(String)).includes(`"${value}"`) || undefined);
}

describe.skipIf(skipReason !== '')('an operator who follows the guides', () => {
  beforeAll(async () => {
    machines = await startMachines(['laptop', 'app-1', 'backup-1', 'db-1', 'db-2', 'db-3', 'db-4']);
    pack(root, TARBALL);
  });
  afterAll(() => machines?.stop());
  beforeEach(({ skip, onTestFailed }) => {
    skip(hasFailed, 'an earlier step failed');
    onTestFailed(() => {
      hasFailed = true;
      for (const lines of machines.journals()) console.error(lines.slice(-JOURNAL_LINES_SHOWN).join('\n'));
    });
  });
  afterEach(async ({ task }) => {
    if (hasFailed || task.result?.state === 'fail' || nextReport === undefined) return;
    expect((await nextReport()).failures).toEqual([]);
  });

  it('installs a cluster whose secrets only the services can read', async () => {
    await machines.run('laptop', blocksOf('production', 'Install and start').join('\n'));
    expect(await status()).toMatchObject({ voters: [1, 2, 3] });
    await machines.run('db-2', `sudo -u raftkv raftkv status --wait ${ON_MACHINE}`);
    await expect(machines.run('db-2', 'cat /etc/raftkv/users.txt')).rejects.toThrow('Permission denied');
    expect(await machines.run('db-2', 'ls -A')).toBe('');
  });

  it('connects an application, which is confined to its prefix', async () => {
    const [copy, code = ''] = blocksOf('production', 'Connect your application');
    await operate(`${copy}\nscp ../${TARBALL} app-1:\nssh app-1 npm install ./${TARBALL}`);
    nextReport = startApplication(code);
    expect(await readWith('credentials', 'other:key')).toBe('ACCESS_REFUSED\n');
  });

  it('lets Prometheus scrape every target, but not download the data', async () => {
    const { scrape_configs } = parse(await operate('cat clients/prometheus/prometheus.yml'));
    await untilArchived('marker', 'started');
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
    const push = machines.run(
      'laptop',
      'raftkv init --production --cluster shop --hosts db-1 --out again; again/push.sh',
    );
    await expect(push).rejects.toThrow('nothing was changed');
  });

  it('restarts every node', async () => {
    await operate(blocksOf('production', 'Change the cluster')[0]);
    expect(countLogged('"msg":"listening"')).toBe(6);
  });

  it('upgrades to the next release, and rolls back', async () => {
    const project = machines.homePath('laptop', 'next');
    await buildNextRelease(project);
    pack(project, `shop/${TARBALL}`);
    await follow('upgrading', 'Upgrading');
    expect(await versions()).not.toContain(readVersion());
    const install = `sudo sh -c 'umask 022 && npm install --global ../${TARBALL}'`;
    await operate(`${install}; ./push.sh --package ../${TARBALL} --restart`);
    expect(await versions()).toEqual(Array(3).fill(readVersion()));
  });

  it('replaces a dead machine', async () => {
    await machines.reimage('db-2');
    await expect(operate('raftkv status --wait 1')).rejects.toThrow(/Gave up after 1 s: node \d is unreachable/);
    await follow('membership', 'Replace a node');
    expect(await status()).toMatchObject({ voters: [1, 3, 4] });
  });

  it("rotates the application's password", async () => {
    await machines.run('app-1', 'cp -r credentials old');
    await follow('security', 'Rotate a password');
    await until(
      'the revocation',
      async () => (await readWith('old', 'app:greeting')) === 'ACCESS_REFUSED\n' || undefined,
    );
  });

  it("rotates the operator's password, which the archiver uses", async () => {
    await operate('raftkv bundle --new-password ops; ./push.sh; raftkv bundle --drop-old-passwords ops; ./push.sh');
    await untilArchived('marker', 'rotated');
  });

  it.each([
    ['Renew certificates', 'node-1.crt'],
    ['Rotate the CA', 'ca.crt'],
  ])('follows "%s"', async (heading, file) => {
    const read = () => machines.run('db-1', `sudo cat /etc/raftkv/certs/${file}`);
    const before = await read();
    await follow('security', heading);
    expect(await read()).not.toContain(before.trim());
    expect(await readWith('credentials', 'app:greeting')).toBe('hello\n');
  });

  it('undoes a mistake', async () => {
    await operate(
      '(umask 077; grep ^app: users.txt > ../app.txt); RAFTKV_AUTH_FILE=../app.txt raftkv cli set app:prices:tea 0',
    );
    await operate(`${blocksOf('production', 'Change the cluster')[1]} --apply`);
    expect(await readWith('credentials', 'app:prices:tea')).toMatch(/^(null|undefined)\n$/);
  });

  it('restores after losing all nodes, and the application and the archiver resume', async () => {
    const before = await nextReport?.();
    expect(before?.failures).toEqual([]);
    await untilArchived('marker', 'doomed');
    await Promise.all(['db-1', 'db-3', 'db-4'].map(machines.reimage));
    await follow('backup-and-restore', 'Restore after losing all nodes');
    // Only this report may have failures.
    expect((await nextReport?.())?.count).toBeGreaterThan(before?.count ?? Number.NaN);
    expect(await status()).toMatchObject({ voters: [1, 3, 4] });
    expect(await operate('raftkv cli get marker')).toBe('doomed');
    await untilArchived('marker', 'restored');
  });
});
