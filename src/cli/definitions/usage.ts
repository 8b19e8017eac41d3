import type { Command } from '../terminal/command.ts';

/** Defines `raftkv usage`. */
export function addUsageCommands(_program: Command): void {}
