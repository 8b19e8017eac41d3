import { spawn, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { constants } from 'node:os';
import { delimiter, dirname, join } from 'node:path';

/**
 * Runs Node.js with these arguments, in the version of `.node-version`, so that long tests and benchmarks do not depend
 * on what is installed. Another version than the running one comes from npm, and stays in `build/`. Outside Linux, it
 * uses the running version.
 *
 *   [TEST_NODE_VERSION=26.15.1] node scripts/with-node.js ARGUMENT...
 */
const ROOT = dirname(import.meta.dirname);
const version = process.env.TEST_NODE_VERSION || readFileSync(join(ROOT, '.node-version'), 'utf8').trim();
if (!/^\d+\.\d+\.\d+$/.test(version)) fail(`"${version}" is not an exact version of Node.js.`);

// npm has every version only for Linux.
const node = version === process.versions.node || process.platform !== 'linux' ? process.execPath : installNode();
const env = { ...process.env, PATH: `${dirname(node)}${delimiter}${process.env.PATH}` };
const child = spawn(node, process.argv.slice(2), { stdio: 'inherit', env });
for (const signal of ['SIGTERM', 'SIGHUP']) process.on(signal, () => child.kill(signal));
// Ctrl-C reaches the child by itself.
process.on('SIGINT', () => {});
child.on('exit', (code, signal) => process.exit(code ?? 128 + constants.signals[signal]));

/** Returns the path of the binary. */
function installNode() {
  const name = `node-${process.platform}-${process.arch}`;
  const binary = join(ROOT, 'build/node', version, 'bin/node');
  if (existsSync(binary)) return binary;
  mkdirSync(dirname(binary), { recursive: true });
  const prefix = mkdtempSync(join(ROOT, 'build/node/download-'));
  const argv = [
    'install',
    '--prefix',
    prefix,
    '--no-save',
    '--no-bin-links',
    '--no-audit',
    '--no-fund',
    `${name}@${version}`,
  ];
  const { status } = spawnSync('npm', argv, { stdio: ['ignore', 'ignore', 'inherit'] });
  if (status === 0) renameSync(join(prefix, 'node_modules', name, 'bin/node'), binary);
  rmSync(prefix, { recursive: true });
  return status === 0 ? binary : fail(`npm could not install ${name}@${version}.`);
}

function fail(problem) {
  console.error(`${problem} To use the installed version, set TEST_NODE_VERSION=${process.versions.node}.`);
  process.exit(1);
}
