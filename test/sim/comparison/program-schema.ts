import { z } from 'zod';
import { FAULTS, type Flow, type Program, WRAPPERS } from './program.ts';

/**
 * A program as it is saved in JSON. When `Program` gets a new field, give it a default here that leaves the saved
 * programs as they were.
 */

const flowSchema = z.strictObject({
  name: z.string(),
  isShared: z.boolean(),
  kinds: z.array(z.string()).readonly(),
  steps: z.int(),
  keys: z.int(),
  startMs: z.number(),
  burst: z.int(),
  gapMs: z.number().nullable(),
  loops: z.int().optional(),
  valueBytes: z.int(),
  paddingBytesMax: z.int(),
  functionMs: z.number(),
  aborts: z.strictObject({ share: z.number(), msMax: z.number() }).nullable(),
  keepMs: z.number(),
  ttlSeconds: z.number(),
}) satisfies z.ZodType<Flow>;

const interval = { atMs: z.number(), forMs: z.number() };

export const programSchema = z.strictObject({
  seed: z.int(),
  clients: z.int(),
  timeoutMs: z.number(),
  nodeTimeoutMs: z.number().optional(),
  fleet: z.enum(['uniform', 'mixed']),
  isBalanced: z.boolean(),
  hasTls: z.boolean(),
  wrapper: z.enum(WRAPPERS).nullable(),
  isWarm: z.boolean(),
  link: z.strictObject({
    roundTripMs: z.number(),
    bytesPerMs: z.number().or(z.literal('Infinity').transform(() => Infinity)),
    handshakeMs: z.number(),
  }),
  sharesLink: z.boolean().default(false),
  syncMs: z.number(),
  flows: z.array(flowSchema).readonly(),
  limit: z.strictObject({ kind: z.enum(['item', 'quota']), bytes: z.int() }).nullable(),
  writer: z.strictObject({ everyMs: z.number(), isRegular: z.boolean() }).nullable(),
  fault: z.strictObject({ kind: z.enum(FAULTS), ...interval }).nullable(),
  faultCount: z.int().default(1),
  steadyFlows: z.array(z.string()).readonly().default([]),
  carriedShare: z.number().nullable().default(null),
  pause: z.strictObject(interval).nullable(),
}) satisfies z.ZodType<Program>;
