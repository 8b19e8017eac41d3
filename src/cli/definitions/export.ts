import type { Command } from '../terminal/command.ts';

/** Defines `raftkv export` and `raftkv import`. */
export function addExportCommands(_program: Command): void {}
