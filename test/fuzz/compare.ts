/** Returns a marker that associates replies with their request: a miss that echoes the request's number. */
export function markerOf(index: number): string {
  return `mg no-such-key O#${index}\r\n`;
}

export function withMarkers(requests: readonly string[]): string {
  return requests.map((request, i) => request + markerOf(i)).join('');
}

export interface Difference {
  readonly before: readonly string[];
  readonly request: string;
  readonly received: string;
  readonly expected: string;
}

/** Returns the first request whose replies differ, or null if none does. */
export function firstDifference(received: string, expected: string, requests: readonly string[]): Difference | null {
  if (received === expected) return null;
  const [got, wanted] = [received.split(/(?<=EN O#\d+\r\n)/), expected.split(/(?<=EN O#\d+\r\n)/)];
  let at = 0;
  while (got[at] === wanted[at] && at < got.length) at++;
  // A request that consumed markers as data shifts the count.
  const index = Number(/EN O#(\d+)\r\n$/.exec(wanted[at] ?? '')?.[1] ?? at);
  const request = requests[index] ?? '';
  const before = requests
    .slice(Math.max(0, index - 200), index)
    .filter((one) => one.split(' ').some((field) => request.split(' ').some((own) => own.trim() === field.trim())));
  return { before, request, received: got[at] ?? '', expected: wanted[at] ?? '' };
}
