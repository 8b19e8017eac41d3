import type { Command } from '../terminal/command.ts';

/** Defines `raftkv slowlog`. */
export function addSlowlogCommands(_program: Command): void {}
