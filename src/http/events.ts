/**
 * Whether an `Accept` header names the event stream and prefers it to JSON (RFC 9110, 12.5.1). A tie goes to JSON:
 * generated clients list every type of a response, and would wait forever for the end of a stream.
 */
export function prefersEventStream(accept: string): boolean {
  const weights = new Map(accept.toLowerCase().split(',').map(readMediaRange));
  const events = weights.get('text/event-stream') ?? 0;
  const json = weights.get('application/json');
  if (json !== undefined) return events > json;
  return events > 0 && events >= (weights.get('application/*') ?? weights.get('*/*') ?? 0);
}

function readMediaRange(range: string): [type: string, weight: number] {
  const [type = '', ...parameters] = range.split(';').map((part) => part.trim());
  const weight = parameters.find((parameter) => /^q=[\d.]+$/.test(parameter));
  return [type, weight === undefined ? 1 : Number(weight.slice('q='.length))];
}
