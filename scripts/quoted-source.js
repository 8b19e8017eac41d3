import { readFileSync } from 'node:fs';
import { posix } from 'node:path';

/**
 * Copies the functions that the lessons page shows out of the source, so that the page cannot go stale. A function is
 * named as in the docs: `election.ts: startElection` or `state/log.ts: RaftLog.isUpToDate`, relative to src/raft.
 * @returns for each name, the function's path, first line number and text
 * @throws Error if a function, or a line that a rule marks in it, no longer exists
 */
export function quoteFunctions(lessons, rules) {
  const marked = Object.values(rules).flatMap(({ code }) => code);
  const listed = lessons.flatMap(({ read }) =>
    read.split('; ').flatMap((group) => {
      const [file, names] = group.split(': ');
      return names.split(', ').map((name) => ({ name: `${file}: ${name}`, mark: '' }));
    }),
  );
  return Object.fromEntries(
    [...marked, ...listed].map(({ name, mark }) => {
      const quoted = quoteFunction(name);
      if (!quoted.text.includes(mark)) throw new Error(`the lessons mark "${mark}", which is not in ${name}`);
      return [name, quoted];
    }),
  );
}

/** Includes the doc comment. Relies on the formatter, which indents a function's last line like its first. */
function quoteFunction(reference) {
  const [file, name] = reference.split(': ');
  const path = posix.join('src/raft', file);
  const lines = readFileSync(path, 'utf8').split(/\r?\n/);
  const [owner, method] = name.split('.');
  const indent = method === undefined ? '' : '  ';
  const opening = new RegExp(method === undefined ? `^(export )?function ${name}\\(` : `^  ${method}\\(`);
  const ownerAt = method === undefined ? 0 : lines.findIndex((line) => line.includes(`class ${owner} `));
  const start = lines.findIndex((line, i) => i >= ownerAt && opening.test(line));
  if (ownerAt < 0 || start < 0) throw new Error(`the lessons show ${name}, which ${path} does not declare`);
  let first = start;
  while (/^\s*(\/\*\*|\*)/.test(lines[first - 1] ?? '')) first--;
  const quoted = lines.slice(first, lines.indexOf(`${indent}}`, start) + 1);
  return { path, firstLine: first + 1, text: quoted.map((line) => line.slice(indent.length)).join('\n') };
}
