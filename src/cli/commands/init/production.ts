import { randomUUID } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { RaftkvError } from '../../../base/errors.ts';
import { packageFile, readVersion } from '../../../base/package.ts';
import { shellQuote } from '../../../base/shell.ts';
import { validateConfigObject } from '../../../config/load.ts';
import { ARCHIVE_DEFAULTS } from '../../../config/schema.ts';
import { createCertificates } from '../../certificates/certificate-files.ts';
import { createDirectory, replaceFiles } from '../../files/durable-files.ts';
import {
  EXAMPLE_SETTINGS,
  FIRST_HTTP_PORT,
  FIRST_PORTS,
  formatConfig,
  tlsSettingsFor,
} from '../../files/new-config.ts';
import {
  CERTS_DIRECTORY,
  listenHostFor,
  MANIFEST_FILE,
  nodeOn,
  PERMISSIONS_FILE,
  PRIVATE_FILE_MODE,
  requireFileModes,
  resolveMachine,
  UNIT_ARCHIVE,
  USERS_FILE,
} from '../../production/operator-directory.ts';
import { formatLogins, generateLogin } from '../../production/passwords.ts';
import { writeBundles } from '../../production/write.ts';
import { CERTIFICATE_DAYS_DEFAULT, CONFIG_FILE, UNIT_DATA_DIR } from '../../terminal/options.ts';
import { formatTable, jsonText, print, UsageError } from '../../terminal/output.ts';

/** `raftkv init --production`: creates the operator's directory, with a bundle for each machine and client. */

export interface ProductionOptions {
  readonly out: string;
  readonly cluster: string;
  readonly hosts?: readonly string[];
  /** The machine that runs the archiver. Defaults to the last of `hosts`. */
  readonly archiver?: string;
  readonly http?: boolean;
}

/** The operator comes first, because commands log in as the first user. */
const USERS = {
  ops: { write: [''], admin: 'full' },
  app: { write: ['app:'] },
  prometheus: { admin: 'monitor' },
};
const SCRIPT_MODE = 0o700;

/** Leaves nothing behind if it fails. @throws UsageError; RaftkvError CONFIG_INVALID, FILE_IN_THE_WAY */
export async function initProductionCommand(options: ProductionOptions): Promise<void> {
  requireFileModes();
  const { out, cluster, hosts, archiver: givenArchiver = hosts?.at(-1), http } = options;
  if (hosts === undefined || givenArchiver === undefined)
    throw new UsageError('--production needs the names of the machines, as in --hosts db-1,db-2,db-3');
  for (const host of hosts) resolveMachine(hosts, host, '--hosts');
  const archiver = resolveMachine(hosts, givenArchiver, '--archiver');
  const ports = { ...FIRST_PORTS, ...(http === true && { httpPort: FIRST_HTTP_PORT }) };
  const nodes = hosts.map((host, i) => nodeOn(host, i + 1, ports));
  const settings = productionSettings(cluster, archiver);
  const { config } = validateConfigObject({ ...settings, nodes }, { cluster: '--cluster', nodes: '--hosts' });
  requireNewDirectory(out);
  await createDirectory(out, async (staged) => {
    const write = (name: string, content: string, mode = PRIVATE_FILE_MODE) =>
      replaceFiles([{ path: join(staged, name), content, mode }]);
    await write('.gitignore', '*\n');
    await write(CONFIG_FILE, formatConfig(settings, nodes));
    await write(USERS_FILE, formatLogins(Object.keys(USERS).map(generateLogin)));
    await write(PERMISSIONS_FILE, jsonText({ users: USERS }));
    await write(MANIFEST_FILE, jsonText({ id: randomUUID(), archiver }));
    await write('push.sh', readFileSync(packageFile('deploy/systemd/push.sh'), 'utf8'), SCRIPT_MODE);
    await createCertificates(config, join(staged, CERTS_DIRECTORY), { days: CERTIFICATE_DAYS_DEFAULT });
    await writeBundles(join(staged, CONFIG_FILE));
  });
  print(describeNextSteps(out, hosts, archiver));
}

function productionSettings(cluster: string, archiver: string) {
  return {
    cluster,
    dataDir: UNIT_DATA_DIR,
    ...EXAMPLE_SETTINGS,
    flushEnabled: false,
    authFile: USERS_FILE,
    permissionsFile: PERMISSIONS_FILE,
    // With `mutual`, Prometheus would need an operator certificate, which can also download all data.
    tls: { ...tlsSettingsFor(CERTS_DIRECTORY), admin: 'encrypted' as const },
    archive: { ...UNIT_ARCHIVE, ...ARCHIVE_DEFAULTS, metricsListenHost: listenHostFor(archiver) },
  };
}

function requireNewDirectory(path: string): void {
  const parent = dirname(resolve(path));
  if ([MANIFEST_FILE, CONFIG_FILE].every((name) => existsSync(join(parent, name)))) {
    const remedy = 'To change this cluster, use `raftkv bundle`. Create a new one outside this directory.';
    throw new RaftkvError('FILE_IN_THE_WAY', `${parent} is an operator's directory; nothing was written`, remedy);
  }
  if (existsSync(path)) {
    const remedy = 'To change an existing cluster, use `raftkv bundle`. For a new one, choose a directory with --out.';
    throw new RaftkvError('FILE_IN_THE_WAY', `${path} already exists; nothing was written`, remedy);
  }
}

function describeNextSteps(out: string, hosts: readonly string[], archiver: string): string {
  const sharesMachine = hosts.includes(archiver);
  const table = formatTable([
    ...hosts.map((host, i) => [`machines/${host}`, `node ${i + 1}${host === archiver ? ' and the archiver' : ''}`]),
    ...(sharesMachine ? [] : [[`machines/${archiver}`, 'the archiver']]),
    ['clients/app', 'for your application, whose keys start with "app:"'],
    ['clients/prometheus', 'scrape jobs and alert rules'],
  ]);
  const warning = `The archive shares ${archiver} with a node, so copy it elsewhere regularly.\n`;
  return `Created ${out}, the operator's directory.
It has every secret, so keep it private and back it up.

${table.replaceAll(/^/gm, '  ')}

${sharesMachine ? warning : ''}Next, install and start the cluster over SSH (~/.ssh/config sets the user):

  cd ${shellQuote(out)}
  ./push.sh --package /path/to/raftkv-${readVersion()}.tgz --start
  raftkv status --wait

Then continue with ${packageFile('docs/guides/production.md')}
`;
}
