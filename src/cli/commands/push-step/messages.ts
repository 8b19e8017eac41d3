import * as z from 'zod/mini';

/** What the operator's computer and the machines send each other. Both ends run the same code. */

const logPoint = z.object({ index: z.number(), term: z.number(), timeMs: z.number() });

/** A node's data directory, or one folder of an archive. */
const copySchema = z.object({
  kind: z.enum(['node', 'set-aside', 'archive']),
  path: z.string(),
  /** Empty if unknown, like `clusterId`. */
  clusterName: z.string(),
  clusterId: z.string(),
  /** Both describe the readable part, and have the index 0 if there is none. */
  end: logPoint,
  lastWrite: logPoint,
  /** Why the copy may have more than was read, or empty. */
  problem: z.string(),
});

const backupSchema = z.object({
  clusterId: z.string(),
  end: logPoint,
  items: z.number(),
  bytes: z.number(),
});

export const requestSchema = z.object({
  cluster: z.string(),
  bundleId: z.string(),
  /** In ascending order, which `nodeHosts` follows. */
  nodeIds: z.array(z.number()),
  nodeHosts: z.array(z.string()),
  archiverHost: z.string(),
  walSegmentBytes: z.number(),
  configDir: z.string(),
  dataDir: z.string(),
  archiveDir: z.string(),
  /** What a restore restores. */
  backup: z.optional(backupSchema),
  /** What a rescue saves. */
  source: z.optional(copySchema),
});

export const recordSchema = z.object({ backup: backupSchema, clusterId: z.string() });

export const surveySchema = z.object({
  /** Null on a machine that has no configuration yet. */
  bundleId: z.nullable(z.string()),
  freeBytes: z.number(),
  copies: z.array(copySchema),
  /** The last restore's backup, and the id of the cluster that it created. */
  restored: z.nullable(recordSchema),
});

export type Copy = z.output<typeof copySchema>;
export type Backup = z.output<typeof backupSchema>;
export type Request = z.output<typeof requestSchema>;
export type Survey = z.output<typeof surveySchema>;

/** The file in `dataDir` that has `Survey.restored`. */
export const RECORD_FILE = 'last-restore.json';
