import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { onTestFinished } from 'vitest';

/** The system's interpreter, because distribution packages are not visible to other installations of Python. */
const PYTHON = '/usr/bin/python3';

export const hasPythonRequests = spawnSync(PYTHON, ['-c', 'import requests']).status === 0;
if (!hasPythonRequests) console.warn(`skipped: no ${PYTHON} with requests on this machine`);

/** The buffer is larger than anything a test sends, so heartbeats cannot push out events that were held back. */
const PROGRAM = `
import json, sys, requests
session = requests.Session()
session.trust_env = False
response = session.get(sys.argv[1], headers={'Accept': 'text/event-stream'}, stream=True)
for line in response.iter_lines(chunk_size=1 << 20, decode_unicode=True):
    print(json.dumps(line), flush=True)
`;

/** Reads an event stream with Python's requests. The process is stopped after the test. */
export function readWithRequests(url: string) {
  const child = spawn(PYTHON, ['-c', PROGRAM, url], { stdio: ['ignore', 'pipe', 'pipe'] });
  const errors = text(child.stderr);
  const exitCode = once(child, 'exit').then(([code]) => code as number | null);
  onTestFinished(async () => {
    child.kill();
    await exitCode;
  });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return {
    exitCode,
    /** Waits for the next line that begins with `start`, and returns it without its field name. */
    async next(start: string): Promise<string> {
      for (let read = await lines.next(); !read.done; read = await lines.next()) {
        const line: string = JSON.parse(read.value);
        if (line.startsWith(start)) return line.slice(line.indexOf(': ') + 2);
      }
      throw new Error(`the stream ended without a line that begins with ${start}\n${await errors}`);
    },
  };
}
