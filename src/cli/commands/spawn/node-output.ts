/**
 * Merges the nodes' output into the spawner's stdout.
 *
 *   JSON log lines → on a terminal: `node 1 | 12:04:05.123 INFO: serving`
 *                  → otherwise: unchanged, since they already include the node id
 *   other output   → prefixed, or wrapped in JSON (a crash of Node.js itself prints plain text)
 */
import type { Readable } from 'node:stream';
import { StringDecoder } from 'node:string_decoder';
import { printable } from '../../../base/printable.ts';
import { type ChildId, childFields } from './supervisor.ts';

/** Longer lines are split, so that a node cannot exhaust the spawner's memory. */
const LINE_CHARACTERS_MAX = 64 * 1024;

/** Formats one line of a node's output for printing, including the trailing newline. */
export type LineFormat = (line: string, source: LineSource) => string;

export interface LineSource {
  /** 0 for the spawner itself. */
  readonly nodeId: ChildId;
  readonly stream: 'stdout' | 'stderr';
}

/** Calls `onLine` for each line of a stream, including an unterminated last line. */
export function forEachLine(stream: Readable, onLine: (line: string) => void): void {
  const decoder = new StringDecoder('utf8');
  let partialLine = '';
  stream.on('data', (chunk: Buffer) => {
    const lines = (partialLine + decoder.write(chunk)).split('\n');
    partialLine = lines.pop() ?? '';
    for (const line of lines) onLine(line);
    while (partialLine.length > LINE_CHARACTERS_MAX) {
      onLine(partialLine.slice(0, LINE_CHARACTERS_MAX));
      partialLine = partialLine.slice(LINE_CHARACTERS_MAX);
    }
  });
  stream.on('end', () => {
    partialLine += decoder.end();
    if (partialLine !== '') onLine(partialLine);
    partialLine = '';
  });
}

/** Formats output as one JSON object per line. */
export const jsonFormat: LineFormat = (line, { nodeId, stream }) => {
  if (isLogLine(line)) return `${line}\n`;
  return `${JSON.stringify({ level: stream === 'stderr' ? 'error' : 'info', ...childFields(nodeId), stream, msg: line })}\n`;
};

/** Formats output for a terminal. `pretty` renders a JSON log line; `prefix` returns the node's colored label. */
export function prettyFormat(pretty: (line: string) => string, prefix: (nodeId: ChildId) => string): LineFormat {
  return (line, { nodeId }) => {
    const text = isLogLine(line) ? pretty(line) : `${printable(line)}\n`;
    const mark = prefix(nodeId);
    return `${text.trimEnd().replaceAll(/^/gm, () => mark)}\n`;
  };
}

export function isLogLine(line: string): boolean {
  return line.startsWith('{"level":') && line.endsWith('}');
}
