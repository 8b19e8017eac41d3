import { addArchiveCommands } from './definitions/archive.ts';
import { addBenchCommand } from './definitions/bench.ts';
import { addBundleCommand } from './definitions/bundle.ts';
import { addCertsCommand } from './definitions/certs.ts';
import { addChangesCommand } from './definitions/changes.ts';
import { addCheckCommand } from './definitions/check.ts';
import { addCliCommand } from './definitions/cli.ts';
import { addCopyCommand } from './definitions/copy.ts';
import { addExportCommand } from './definitions/export.ts';
import { addHelpCommands } from './definitions/help.ts';
import { addImportCommand } from './definitions/import.ts';
import { addInitCommand } from './definitions/init.ts';
import { addLockCommand } from './definitions/lock.ts';
import { addLogCommands } from './definitions/log.ts';
import { addMemberCommands } from './definitions/member.ts';
import { withNodeCommand } from './definitions/node.ts';
import { addPermissionsCommands } from './definitions/permissions.ts';
import { addRecoverCommand } from './definitions/recover.ts';
import { addSlowlogCommands } from './definitions/slowlog.ts';
import { addSnapshotCommands } from './definitions/snapshot.ts';
import { addSpawnCommand } from './definitions/spawn.ts';
import { addStatusCommand } from './definitions/status.ts';
import { addTopCommand } from './definitions/top.ts';
import { addUndoCommand } from './definitions/undo.ts';
import { addUpgradeCommands } from './definitions/upgrade.ts';
import { addUsageCommands } from './definitions/usage.ts';
import { groupCommands } from './help/groups.ts';
import { newProgram } from './run.ts';
import type { Command } from './terminal/command.ts';

/**
 * Registers the commands. Their options and help texts are in `definitions/`, which is also the source of the shell
 * completions and the man page. Their implementations are in `commands/`, and are loaded only when they run.
 */

/** Creates the `raftkv` command with all of its subcommands. */
export function createProgram(): Command {
  const program = newProgram().examples(`
  $ raftkv spawn              start a cluster on this machine
  $ raftkv status             show the state of the cluster
  $ raftkv cli set a hello    read and write items

Exit codes: 0 success, 1 failure, 2 usage error`);
  withNodeCommand(program, async (options) => {
    const { nodeCommand } = await import('./commands/node.ts');
    await nodeCommand(options, (await import('../node/run-node.ts')).runNode);
  });
  addArchiveCommands(program);
  addBenchCommand(program);
  addBundleCommand(program);
  addCertsCommand(program);
  addChangesCommand(program);
  addCheckCommand(program);
  addCliCommand(program);
  addCopyCommand(program);
  addExportCommand(program);
  addHelpCommands(program);
  addImportCommand(program);
  addInitCommand(program);
  addLockCommand(program);
  addLogCommands(program);
  addMemberCommands(program);
  addPermissionsCommands(program);
  addRecoverCommand(program);
  addSlowlogCommands(program);
  addSnapshotCommands(program);
  addSpawnCommand(program);
  addStatusCommand(program);
  addTopCommand(program);
  addUndoCommand(program);
  addUpgradeCommands(program);
  addUsageCommands(program);
  groupCommands(program);
  return program;
}
