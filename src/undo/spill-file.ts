/** Holds the old values of an undo, which may not fit in memory next to the replayed store. */
export { TemporaryFile as SpillFile } from '../base/temporary-files.ts';
