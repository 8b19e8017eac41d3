/** The request line and header fields (RFC 9112). */
export interface RequestHead {
  readonly method: string;
  /** Still percent-encoded. */
  readonly path: string;
  readonly query: string;
  /** An HTTP/1.0 connection closes after the response, and `Host` is optional. */
  readonly isHttp10: boolean;
  /** By lowercase name. Repeated fields are joined with commas, as the RFC specifies. */
  readonly fields: ReadonlyMap<string, string>;
  /** The length of the whole head. */
  readonly bytes: number;
}

/** A request target never contains a fragment. */
const REQUEST_LINE_PATTERN = /^([A-Z]+) ([!"$-~]+) HTTP\/1\.([01])$/;
const FIELD_SECTION_PATTERN = /^(?:\r\n[!#$%&'*+.^_`|~\w-]+:[\t -~\x80-\xff]*)*$/;
const REQUEST_HEAD_PATTERN = new RegExp(
  REQUEST_LINE_PATTERN.source.slice(0, -1) + FIELD_SECTION_PATTERN.source.slice(1),
);
/** The absolute form of a request target, which proxies send. */
const ABSOLUTE_TARGET_PATTERN = /^https?:\/\/([^/?]+)(.*)$/i;
const BLANKS = ' \t';
const PATH_AND_QUERY_PATTERN = /^([^?]*)\??(.*)$/;

/**
 * Returns null if the head is malformed or ambiguous.
 * @param text latin1, without the final empty line
 */
export function readHead(text: string): RequestHead | null {
  const found = REQUEST_HEAD_PATTERN.exec(text);
  if (found === null) return null;
  const fields = new Map<string, string>();
  for (let end = text.indexOf('\r\n'); end !== -1; ) {
    const start = end + 2;
    end = text.indexOf('\r\n', start);
    const colon = text.indexOf(':', start);
    const name = text.slice(start, colon).toLowerCase();
    const value = sliceAndTrimBlanks(text, colon + 1, end === -1 ? text.length : end);
    const earlier = fields.get(name);
    fields.set(name, earlier === undefined ? value : `${earlier}, ${value}`);
  }
  const target = found[2] ?? '';
  const isHttp10 = found[3] === '0';
  const absolute = target.startsWith('/') ? null : ABSOLUTE_TARGET_PATTERN.exec(target);
  if (absolute !== null) fields.set('host', absolute[1] ?? '');
  const host = fields.get('host');
  // Repeated fields were joined above.
  if (host === undefined ? !isHttp10 : host.includes(', ')) return null;
  const [, path = '', query = ''] = PATH_AND_QUERY_PATTERN.exec(absolute === null ? target : absolute[2] || '/') ?? [];
  return { method: found[1] ?? '', path, query, isHttp10, fields, bytes: text.length };
}

/** Returns the length of the body, or null if it is invalid or ambiguous. */
export function bodyLengthOf({ fields, isHttp10 }: RequestHead): number | 'chunks' | null {
  const length = fields.get('content-length');
  const coding = fields.get('transfer-encoding');
  if (coding === undefined) return /^\d{1,15}$/.test(length ?? '0') ? Number(length ?? 0) : null;
  return length === undefined && !isHttp10 && coding.toLowerCase() === 'chunked' ? 'chunks' : null;
}

/** Whether an incomplete head can still become a valid one. */
export function canBeginRequest(text: string): boolean {
  const lineEnd = text.indexOf('\r\n');
  return !hasBareLineFeed(text) && (lineEnd === -1 || REQUEST_LINE_PATTERN.test(text.slice(0, lineEnd)));
}

/** A proxy may not treat a bare line feed as a line ending, and would then disagree about where a request ends. */
export function hasBareLineFeed(text: string): boolean {
  return /(?<!\r)\n/.test(text);
}

/** Whether `text` consists of valid fields, each preceded by a line ending. */
export function isFieldSection(text: string): boolean {
  return FIELD_SECTION_PATTERN.test(text);
}

/** `trim` also removes characters that a proxy would keep, and a regular expression would take quadratic time. */
function sliceAndTrimBlanks(text: string, from: number, to: number): string {
  let start = from;
  let end = to;
  while (start < end && BLANKS.includes(text.charAt(start))) start++;
  while (end > start && BLANKS.includes(text.charAt(end - 1))) end--;
  return text.slice(start, end);
}
