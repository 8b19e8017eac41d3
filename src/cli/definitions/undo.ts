import type { Command } from '../terminal/command.ts';

/** Defines `raftkv changes` and `raftkv undo`. */
export function addUndoCommands(_program: Command): void {}
