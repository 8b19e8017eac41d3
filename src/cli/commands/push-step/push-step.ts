import { createReadStream, readdirSync, readFileSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { pipeline } from 'node:stream/promises';
import { RaftkvError } from '../../../base/errors.ts';
import { bytesText, formatCountWithNoun } from '../../../base/format.ts';
import { packageFile } from '../../../base/package.ts';
import { printable } from '../../../base/printable.ts';
import { formatTime } from '../../../replay/times.ts';
import { replaceFiles } from '../../files/durable-files.ts';
import { readBackup } from '../../history/backup-file.ts';
import { createTemporaryDirectory } from '../../history/temporary.ts';
import { readOperatorDirectory, UNIT_ARCHIVE } from '../../production/operator-directory.ts';
import { UNIT_DATA_DIR } from '../../terminal/options.ts';
import { jsonText, print, printData, printError, UsageError } from '../../terminal/output.ts';
import { canPrompt, confirm } from '../../terminal/prompt.ts';
import { checkRestore, chooseNewest, describeCopies, listCopies, locationOf, type Surveys } from './decisions.ts';
import { recordRestore, saveCopy, setAside } from './machine.ts';
import { type Backup, type Request, requestSchema, surveySchema } from './messages.ts';
import { surveyArchive, surveyMachine } from './survey.ts';

/**
 * `raftkv push-step`: the steps of deploy/systemd/restore.sh (docs/internals/design/membership.md, "A production
 * restore can be repeated"). They communicate through files in the script's temporary directory:
 *
 *   operator's computer   prepare ─▶ request.json               check, confirm, recheck, choose
 *                                         │                            ▲
 *   each machine                          ├─▶ survey ─▶ HOST.survey ───┘
 *                                         └─▶ set-aside, record, save
 */

type OperatorStep = 'package' | 'prepare' | 'check' | 'confirm' | 'recheck' | 'choose';
type MachineStep = 'survey' | 'set-aside' | 'record' | 'save';

export interface PushStepOptions {
  readonly config: string;
  readonly discardNewer: boolean;
  readonly yes: boolean;
}

const REQUEST_FILE = 'request.json';
const SURVEY_SUFFIX = '.survey';

export async function pushStepCommand(
  step: OperatorStep | MachineStep,
  work: string,
  value: string | undefined,
  { config, discardNewer, yes }: PushStepOptions,
): Promise<void> {
  if (step === 'package') return printData(`${dirname(packageFile('package.json'))}\n`);
  if (step === 'prepare') return prepare(config, work, value);
  const request = requestSchema.parse(readJson(join(work, REQUEST_FILE)));
  switch (step) {
    case 'survey':
      return printData(jsonText(await surveyMachine(request)));
    case 'check':
    case 'recheck': {
      const check = { backup: required(request.backup), discardNewer, isStopped: step === 'recheck' };
      for (const warning of checkRestore(request, readSurveys(work), check)) printError(`Warning: ${warning}`);
      return;
    }
    case 'confirm':
      return confirmRestore(request, required(request.backup), yes);
    case 'set-aside':
      return printData((await setAside(request.dataDir)) ?? '');
    case 'record':
      return printData(`${await recordRestore(request.dataDir, required(request.backup), value)}\n`);
    case 'choose':
      return choose(work, request, value);
    case 'save':
      return save(request);
  }
}

function required<T>(part: T | undefined): T {
  if (part === undefined) throw new UsageError('push-step is only for push.sh; run `./push.sh --help`');
  return part;
}

const readJson = (file: string): unknown => JSON.parse(readFileSync(file, 'utf8'));
const writeRequest = (work: string, request: Request) =>
  replaceFiles([{ path: join(work, REQUEST_FILE), content: jsonText(request) }]);

function readSurveys(work: string): Surveys {
  const names = readdirSync(work).filter((name) => name.endsWith(SURVEY_SUFFIX));
  return new Map(names.map((name) => [basename(name, SURVEY_SUFFIX), surveySchema.parse(readJson(join(work, name)))]));
}

/** Prints the nodes' hosts. */
async function prepare(configFile: string, work: string, file: string | undefined): Promise<void> {
  const { config, manifest } = readOperatorDirectory(configFile);
  const nodes = config.nodes.toSorted((a, b) => a.id - b.id);
  const nodeHosts = [...new Set(nodes.map(({ host }) => host))];
  await writeRequest(work, {
    cluster: config.cluster,
    bundleId: manifest.id,
    nodeIds: nodes.map(({ id }) => id),
    nodeHosts,
    archiverHost: manifest.archiver,
    walSegmentBytes: config.walSegmentBytes,
    configDir: '/etc/raftkv',
    dataDir: UNIT_DATA_DIR,
    archiveDir: config.archive?.dir ?? UNIT_ARCHIVE.dir,
    ...(file !== undefined && { backup: await verifyBackup(file, config.cluster) }),
  });
  printData(`${nodeHosts.join(' ')}\n`);
}

/** @throws RaftkvError WRONG_CLUSTER; see `readBackup` */
async function verifyBackup(file: string, cluster: string): Promise<Backup> {
  if (statSync(file, { throwIfNoEntry: false })?.isFIFO())
    throw new UsageError('--restore reads the backup several times, so it cannot be a pipe; save it as a file first');
  const { head, configuration, state } = await readBackup(file);
  if (head.clusterName !== cluster) {
    throw new RaftkvError(
      'WRONG_CLUSTER',
      `${printable(file)} is a backup of cluster "${printable(head.clusterName)}", not of "${cluster}"; nothing was changed`,
      "Choose a backup of this cluster. To copy another cluster's items, use `raftkv export --backup` and `raftkv import`.",
    );
  }
  const end = { index: head.index, term: head.term, timeMs: state.timeMs };
  return { clusterId: configuration.clusterId, end, items: state.items, bytes: head.byteLength };
}

async function confirmRestore({ cluster, nodeHosts }: Request, backup: Backup, yes: boolean): Promise<void> {
  print(
    `This replaces cluster ${cluster} on ${nodeHosts.join(', ')} with the backup of ${formatTime(backup.end.timeMs)} ` +
      `(${formatCountWithNoun(backup.items, 'item')}, ${bytesText(backup.bytes)}).\n` +
      'Stop your applications first, because they reconnect to the restored cluster by themselves.\n',
  );
  if (yes) return;
  if (!canPrompt()) throw new UsageError('there is no terminal to confirm in, so nothing was changed: pass --yes');
  if (!(await confirm('Restore?'))) throw new UsageError('nothing was changed');
}

/** Prints the host that has the newest copy, or nothing if that is in `localArchive`. */
async function choose(work: string, request: Request, localArchive: string | undefined): Promise<void> {
  const surveys = readSurveys(work);
  for (const host of new Set([...request.nodeHosts, request.archiverHost]))
    if (!surveys.has(host)) printError(`Warning: ${host} is unreachable, and may have newer data.`);
  const local = localArchive === undefined ? [] : await surveyArchive(localArchive);
  if (localArchive !== undefined && !local.some(({ clusterName }) => clusterName === request.cluster)) {
    const problem = `${printable(localArchive)} has no readable archive of cluster "${request.cluster}"`;
    throw new RaftkvError('FILE_MISSING', problem, `Pass a copy of ${request.archiveDir} to --archive.`);
  }
  const copies = listCopies(request, surveys, local);
  if (copies.length > 0) printError(`Found:\n${describeCopies(copies)}`);
  const source = chooseNewest(copies);
  printError(`Saving the newest: ${locationOf(source)}\n`);
  await writeRequest(work, { ...request, source });
  printData(source.host);
}

async function save(request: Request): Promise<void> {
  const { folder, remove } = createTemporaryDirectory('raftkv-rescue-');
  try {
    const file = await saveCopy(request, required(request.source), folder);
    await pipeline(createReadStream(file), process.stdout, { end: false });
  } finally {
    remove();
  }
}
