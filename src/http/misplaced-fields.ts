import { previewValue } from '../base/errors.ts';

/**
 * A transaction's body may have unknown fields next to `operations`, such as a comment or a trace ID. This finds those
 * that ask for a guarantee, which ignoring them would silently drop. Names are compared without case or separators.
 */

const REQUEST_ID = {
  names: /^(x|client)?(req(uest)?(id|token)|idempoten(cy|ce|t)(key|id|token)?)$|^clienttoken$/,
  advice: 'put the ID into the URL, as in /transactions?requestId=ID',
};
const CONDITION = {
  names:
    /^((only)?if((none)?match|(not)?exists|absent)?|unless|cas|etag|(pre)?conditions?|checks?|compare|watch|[nx]x|waitms)$/,
  advice: 'express the condition as a check, cas, add or replace operation',
};
const EXPIRY = {
  names:
    /^((keep)?ttl|timetolive|expir(es?|y|ation)(in|at|after|time)?|exptime|maxage|lease|[ep]x)(s|secs?|seconds|ms)?$/,
  advice: 'give each operation its own ttl or keepTtl',
};
const CLUSTER = {
  names: /^cluster(name|id)?$/,
  advice: 'put it into the URL, as in /transactions?cluster=NAME',
};

/** The guarantees that a request has without such fields. */
export interface Guarantees {
  readonly hasRequestId: boolean;
  /** Whether it does no harm to ignore this cluster name or id. */
  coversCluster(cluster: string): boolean;
}

/** Returns an error message for the first such field, or null. */
export function findMisplacedField(body: Readonly<Record<string, unknown>>, guarantees?: Guarantees): string | null {
  const { options } = body;
  for (const [name, value] of [...Object.entries(body), ...Object.entries(options instanceof Object ? options : {})]) {
    if (name === 'operations' || isUnset(value)) continue;
    const normalized = name.toLowerCase().replace(/[-_]/g, '');
    const kind = [REQUEST_ID, CONDITION, EXPIRY, CLUSTER].find(({ names }) => names.test(normalized));
    const isHonored =
      (kind === REQUEST_ID && guarantees?.hasRequestId) ||
      (kind === CLUSTER && (typeof value !== 'string' || guarantees?.coversCluster(value))) ||
      (kind === EXPIRY && value === 0);
    if (kind !== undefined && !isHonored) return `the field ${previewValue(name)} would be ignored: ${kind.advice}`;
  }
  return null;
}

/** Serializers write these for a field that the program has not set. */
function isUnset(value: unknown): boolean {
  return (
    value === null || value === false || value === '' || (value instanceof Object && Object.keys(value).length === 0)
  );
}
