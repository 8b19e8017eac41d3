import { copyFileSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { debianRootIn, execute, runSuite } from '../hosts/runner.ts';
import { LAST_RELEASE, requireCommit } from '../support/releases.ts';
import { bootMachine, machineSkipReason, runOnMachine } from './machine.ts';

/**
 * Boots a machine with Kubernetes and Docker Engine, builds the images of this release and the previous one, and runs
 * the tests in this directory on it. ../hosts/runner.ts describes the options.
 */

const MACHINE_PACKAGES = [
  ...['containerd', 'runc', 'containernetworking-plugins', 'etcd-server', 'iptables', 'iproute2'],
  ...['docker.io', 'docker-cli', 'docker-buildx', 'docker-compose', 'openssl', 'catatonit'],
];
const KUBERNETES_PACKAGES = ['kubernetes-server=1.34', 'kubernetes-client=1.34', 'coredns'];
/** The version in the Dockerfile's base image. */
const NODE_PACKAGE = 'nodejs=24';
/** The tests mostly wait for pods, and each cluster has its own Kubernetes namespace, so all files run at once. */
const WORKERS = 6;

function installFromCondaForge(directory: string, packages: readonly string[]): string {
  const marker = join(directory, 'complete');
  if (existsSync(marker)) return directory;
  console.log(`installing ${packages.join(', ')} in ${directory}`);
  rmSync(directory, { recursive: true, force: true });
  execute('micromamba', ['create', '-qy', '-p', directory, '--override-channels', '-c', 'conda-forge', ...packages]);
  writeFileSync(marker, '');
  return directory;
}

/** Without a commit, copies the working tree. */
function copySource(work: string, commit: string | undefined): string {
  const directory = mkdtempSync(join(work, 'source-'));
  const workingTree = 'git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T -';
  const archive = commit === undefined ? workingTree : 'git archive "$1"';
  execute('bash', ['-o', 'pipefail', '-c', `${archive} | tar -x -C "$0"`, directory, commit ?? '']);
  return directory;
}

/** Prepares a home directory with which `npm ci` works offline in each of the sources. */
function prepareNpmHome(home: string, sources: readonly string[], work: string): string {
  mkdirSync(home, { recursive: true });
  for (const source of sources) {
    const project = mkdtempSync(join(work, 'npm-'));
    for (const file of ['package.json', 'package-lock.json', '.npmrc'])
      copyFileSync(join(source, file), join(project, file));
    execute(
      'npm',
      ['ci', '--silent', '--ignore-scripts', '--no-audit', '--prefer-offline', `--cache=${home}/.npm`],
      project,
    );
  }
  // The cache is keyed by the registry's address.
  const registry = execute('npm', ['config', 'get', 'registry']);
  writeFileSync(join(home, '.npmrc'), `registry=${registry}\noffline=true\naudit=false\nupdate-notifier=false\n`);
  return home;
}

await runSuite('kubernetes', machineSkipReason(), async ({ work, cache, commit, runTests }) => {
  const sources = {
    previous: copySource(work, requireCommit(LAST_RELEASE.version)),
    current: copySource(work, commit),
  };
  const debianRoot = debianRootIn(join(cache, 'machine'), 'trixie', MACHINE_PACKAGES);
  const machine = await bootMachine(mkdtempSync(join(work, 'disk-')), debianRoot, {
    ...sources,
    slim: debianRootIn(join(cache, 'image'), 'bookworm', ['libatomic1']),
    kubernetes: installFromCondaForge(join(cache, 'kubernetes'), KUBERNETES_PACKAGES),
    nodejs: installFromCondaForge(join(cache, 'nodejs'), [NODE_PACKAGE]),
    npm: prepareNpmHome(join(cache, 'npm'), Object.values(sources), work),
  });
  try {
    console.log('building the images');
    await runOnMachine(machine.pid, 'bash /mnt/test/machine/docker.sh');
    console.log('starting Kubernetes');
    await runOnMachine(machine.pid, 'bash /mnt/test/machine/kubernetes.sh');
    await runTests({ machinePid: machine.pid }, WORKERS);
  } finally {
    await machine.stop();
  }
});
