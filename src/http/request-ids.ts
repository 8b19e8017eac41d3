import { previewValue } from '../base/errors.ts';
import type { RequestHead } from './head.ts';
import { badRequestReply } from './replies.ts';
import { type Operation, REQUEST_ID_BYTES_MAX, WRITE_PARAMETERS } from './routes.ts';
import { decodeUri } from './uri.ts';

/** Validates request IDs, and decides which parts of a request all its copies must share. */

type Query = ReadonlyMap<string, string>;

/**
 * What programs send when they have failed to put an ID into the URL. All their writes would share it, and so would be
 * taken for copies of the first. Only a whole ID can match, because `undefined-17` is as unique as `17`.
 */
const PLACEHOLDER_PATTERNS: readonly RegExp[] = [
  // A missing value.
  /^["'(<]?(undefined|undef|null|none)["')>]?$/i,
  /^(|""|''|nil|NaN|(%!\w\()?<nil>\)?|0{8}(-0{4}){3}-0{12})$/,
  // A variable or template that was not expanded. A UUID in braces is a valid ID.
  /^["']?(\$[1-9]|\$[a-z_][a-z_:]*\d?|[$#]\{.*\}|\$\([a-z].*\)|`[a-z].*`|\{\{.*\}\})["']?$/i,
  /^(\{[a-z_.]*(\d?\(\))?\}|<[a-z_ -]+>|%[a-z_]+%|%[sdv])$/i,
  // An object or function instead of its result.
  /^(\[object \w+\]$|<(built-in )?function |function \w*\()/,
];
/** Follows a wrong or missing `&`. An ID in base64 can end in a name and `=`, but no value comes after that. */
const SWALLOWED_PARAMETER_PATTERN = new RegExp(`(${WRITE_PARAMETERS.join('|')})=[^=]`, 'gi');
const NEW_ID_REMEDY = 'Generate a new UUID for each write, and reuse it for the retries of that write.';
const BAD_LENGTH = badRequestReply(
  `requestId must be 1 to ${REQUEST_ID_BYTES_MAX} bytes long; nothing was changed`,
  NEW_ID_REMEDY,
);

/** Returns the response that rejects an ID, or null if it is valid. */
export function rejectionOfRequestId(id: string, query: Query): Buffer | null {
  if (id === '' || id.length > REQUEST_ID_BYTES_MAX) return BAD_LENGTH;
  if (PLACEHOLDER_PATTERNS.some((pattern) => pattern.test(id.trim()))) {
    const error = `the requestId ${previewValue(id)} comes from a variable that was not set or not expanded`;
    return badRequestReply(`${error}; nothing was changed`, NEW_ID_REMEDY);
  }
  if (!id.includes('=')) return null;
  for (const { 1: name = '', index } of id.matchAll(SWALLOWED_PARAMETER_PATTERN)) {
    // A cluster's name is also a likely part of an ID, as in `job=7/cluster=eu`.
    const isLabel = name.toLowerCase() === 'cluster' && !/(\?|&|&amp;)$/.test(id.slice(0, index));
    if (query.has(name) || isLabel) continue;
    const error = `the requestId contains the parameter ${name}, which would be ignored; nothing was changed`;
    return badRequestReply(error, `Separate parameters with a plain &, as in ?requestId=ID&${name}=VALUE.`);
  }
  return null;
}

/** These have fixed positions, even if they are absent, because the hashes of released requests must never change. */
const POSITIONAL_PARAMETERS: readonly string[] = ['If-Match', 'If-None-Match', 'ttl', 'keepTtl'];

/**
 * Returns what the fingerprint covers besides the body: every parameter and header of the operation, unless it is
 * exempt. A proxy may encode the path differently. A TTL stays text, because a long one depends on the node's clock.
 */
export function fingerprintedParts(operation: Operation, head: RequestHead, query: Query): (string | undefined)[] {
  const { method, path, fields } = head;
  const others: string[] = [];
  for (const parameters of [operation.query, operation.fields]) {
    for (const name in parameters) {
      if (parameters[name]?.isExemptFromFingerprint || POSITIONAL_PARAMETERS.includes(name)) continue;
      const value = parameters === operation.query ? query.get(name) : fields.get(name.toLowerCase());
      if (value !== undefined) others.push(`${name}=${value}`);
    }
  }
  const ifMatch = fields.get('if-match') ?? '';
  const ifNoneMatch = fields.get('if-none-match') ?? '';
  return [
    method,
    decodeUri(path) ?? path,
    ifMatch,
    ifNoneMatch,
    query.get('ttl'),
    query.get('keepTtl'),
    ...others.sort(),
  ];
}

/** Whether a client may resend a request in the belief that this is safe. Go's net/http does so for either header. */
export function hasIdempotencyKey({ fields }: RequestHead): boolean {
  return fields.has('idempotency-key') || fields.has('x-idempotency-key');
}
