import type { Command } from '../terminal/command.ts';

/** Defines `raftkv archive` and its subcommands. */
export function addArchiveCommands(_program: Command): void {}
