import { basename } from 'node:path';
import { RaftkvError } from '../../../base/errors.ts';
import { explainFileError } from '../../../base/file-errors.ts';
import { isSamePath } from '../../../base/user-input.ts';
import type { Config } from '../../../config/schema.ts';
import { type ArchiveOptions, listFolders, requireArchiveDirectory } from '../../history/locate.ts';
import { UNIT_ARCHIVE } from '../../production/operator-directory.ts';

/** Chooses the archiver's directory and metrics port, which have defaults under systemd. */

interface ChosenDirectory {
  readonly directory: string;
  /** Set if commands, which have only the configuration file, look for the archive somewhere else. */
  readonly warning?: string;
}

/**
 * Uses `--archive`, RAFTKV_ARCHIVE_DIR, `archive.dir` or systemd's state directory, in that order. But an archive in
 * the state directory is never abandoned for `archive.dir`: the unit of 0.3.0 wrote there regardless of the
 * setting, and the operator's off-site copies depend on it.
 * @throws UsageError if nothing names a directory
 */
export async function chooseDirectory(
  config: Config,
  options: ArchiveOptions,
  environment: NodeJS.ProcessEnv,
): Promise<ChosenDirectory> {
  const state = stateDirectoryOf(environment);
  if (state === undefined || (options.archive ?? environment['RAFTKV_ARCHIVE_DIR']) !== undefined)
    return { directory: requireArchiveDirectory(config, options.archive) };
  const configured = config.archive?.dir;
  if (configured === undefined || isSamePath(configured, state)) return { directory: state };
  if (!(await hasArchive(state))) return { directory: configured };
  return {
    directory: state,
    warning: `writing to ${state} because the existing archive is there, but commands read archive.dir (${configured}); change the setting, or move the archive`,
  };
}

/** The unit in deploy/systemd has a default port. It cannot set one itself, because variables override the file. */
export function chooseMetricsPort(config: Config, environment: NodeJS.ProcessEnv): number | undefined {
  const isUnit = basename(stateDirectoryOf(environment) ?? '') === basename(UNIT_ARCHIVE.dir);
  return config.archive?.metricsPort ?? (isUnit ? UNIT_ARCHIVE.metricsPort : undefined);
}

/** Under systemd, a read-only file system is usually the unit's sandbox and not a failed disk. */
export function explainDirectoryError(error: unknown, directory: string, environment: NodeJS.ProcessEnv): unknown {
  const explained = explainFileError(error, directory) ?? error;
  const state = stateDirectoryOf(environment);
  if (state === undefined || isSamePath(state, directory) || !(explained instanceof RaftkvError)) return explained;
  if (explained.code !== 'FILE_SYSTEM_READ_ONLY' && explained.code !== 'FILE_ACCESS_DENIED') return explained;
  const remedy = `Set archive.dir to ${state}. Or create ${directory} for the service's user, run \`systemctl edit raftkv-archiver\`, and add it to ReadWritePaths.`;
  return new RaftkvError(explained.code, explained.message, remedy, error);
}

function stateDirectoryOf(environment: NodeJS.ProcessEnv): string | undefined {
  return environment['STATE_DIRECTORY']?.split(':')[0];
}

async function hasArchive(directory: string): Promise<boolean> {
  return (await listFolders(directory).catch(() => [])).length > 0;
}
