import type { ClusterView } from '../../src/server/feed/types.ts';
import type { Cluster } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import type { CommandResult } from '../support/node-process.ts';
import { namesInJson, wordsIn } from './json-names.ts';
import type { Facts } from './names.ts';

/** What stands for a path that is different each time. */
type Paths = Readonly<Record<string, string>>;

/** Asks a cluster as programs do, and keeps the names of what comes back. */
export class Session {
  readonly names: Record<string, Facts> = {};
  readonly cluster: Cluster;

  constructor(cluster: Cluster) {
    this.cluster = cluster;
  }

  /** A command that uses the cluster. */
  async run(command: string, paths: Paths = {}): Promise<void> {
    const result = await this.cluster.command(...wordsOf(command, paths));
    this.names[`raftkv ${command}`] = { ...codesOf(result), ...namesInJson(parseLines(result.stdout)) };
  }

  /** A command on files. */
  async runOffline(command: string, paths: Paths): Promise<void> {
    const result = await runCommandInProcess(wordsOf(command, paths));
    this.names[`raftkv ${command}`] = { ...codesOf(result), ...namesInJson(parseLines(result.stdout)) };
  }

  /** For commands whose output is that of another one. `when` says what else the exit code depends on. */
  async exitCode(command: string, when = ''): Promise<void> {
    this.names[`raftkv ${command}${when}`] = codesOf(await this.cluster.command(...command.split(' ')));
  }

  async get(path: string, node: number, when = ''): Promise<void> {
    this.names[`GET ${path}${when}`] = await namesInResponse(await this.#fetch(path, node));
  }

  async post(path: string, change: object, node: number, when = ''): Promise<void> {
    const body = JSON.stringify(change);
    const response = await this.#fetch(path, node, { method: 'POST', body, headers: JSON_HEADERS });
    this.names[`POST ${path} ${body}${when}`] = await namesInResponse(response);
  }

  /** The first event that tells everything: some of it is measured, or happens, only while somebody watches. */
  async event(node: number): Promise<void> {
    const response = await this.#fetch('/events', node);
    const writer = await this.cluster.connect(node);
    let text = '';
    for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      await writer.set('watched', 'x');
      text += part;
      const events = text.matchAll(/^event: cluster\ndata: (.+)$/gm);
      const whole = Array.from(events, ([, json = '']) => JSON.parse(json)).find(isWhole);
      if (whole === undefined) continue;
      this.names['GET /events'] = namesInJson(whole);
      return;
    }
  }

  async metrics(node: number): Promise<void> {
    this.names['GET /metrics'] = namesInMetrics(await (await this.#fetch('/metrics', node)).text());
  }

  #fetch(path: string, id: number, init: RequestInit = {}): Promise<Response> {
    const { host, adminPort } = this.cluster.node(id);
    return fetch(`http://${host}:${adminPort}${path}`, { redirect: 'manual', ...init });
  }
}

function wordsOf(command: string, paths: Paths): string[] {
  return command.split(' ').map((word) => paths[word] ?? word);
}

/** The exit code, and the codes in what a person reads. */
function codesOf({ code, stderr }: CommandResult): Facts {
  const words = stderr.split('\n').flatMap(wordsIn);
  return { 'exit code': [`${code}`], ...(words.length > 0 && { 'error code': words.map((word) => `says ${word}`) }) };
}

/** One value of JSON, or one in each line; undefined if it is text for people. */
function parseLines(text: string): unknown {
  if (!/^[[{]/.test(text)) return undefined;
  const lines = text.trimEnd().split(/\n(?=\{)/);
  return lines.length === 1 ? JSON.parse(text) : lines.map((line) => JSON.parse(line));
}

const JSON_HEADERS = { 'content-type': 'application/json' };
/** What programs read; the others are for browsers and for HTTP itself. */
const HEADERS = /^(location|allow|content-type|content-disposition|etag|access-control-.+|x-raftkv-.+)$/;

export async function namesInResponse(response: Response): Promise<Facts> {
  const text = await response.text();
  const type = response.headers.get('content-type') ?? '';
  return {
    'status code': [`${response.status}`],
    ...Object.fromEntries(
      [...response.headers.keys()].filter((name) => HEADERS.test(name)).map((name) => [`header ${name}`, []]),
    ),
    'header content-type': [type],
    ...(type.startsWith('application/json') && text !== '' && namesInJson(JSON.parse(text))),
  };
}

function isWhole({ nodes }: ClusterView): boolean {
  const samples = nodes.flatMap(({ sample }) => (sample === null ? [] : [sample]));
  return (
    samples.length === nodes.length &&
    samples.every(({ diskFreeBytes, elections }) => diskFreeBytes !== null && elections.length > 0) &&
    samples.some(({ lastWrite }) => lastWrite !== null) &&
    samples.flatMap(({ followers }) => followers).every(({ roundTripMs }) => roundTripMs !== null)
  );
}

/** The type and the labels of each metric. Those without `raftkv_` describe any process of Node.js. */
function namesInMetrics(text: string): Facts {
  const types = text.matchAll(/^# TYPE (raftkv_\w+) (\w+)$/gm);
  return Object.fromEntries(
    Array.from(types, ([, name = '', type = '']) => {
      const samples = text.matchAll(new RegExp(`^${name}(?:_bucket|_sum|_count)?\\{(.*)\\} `, 'gm'));
      const labels = Array.from(samples, ([, list = '']) => [...list.matchAll(/(\w+)="([^"]*)"/g)]).flat();
      const names = [...new Set(labels.map(([, label]) => label))].sort();
      const words = new Set(labels.flatMap(([pair, , value = '']) => (wordsIn(value).length > 0 ? [pair] : [])));
      // One more label would divide a series, and expressions that combine two metrics would find no pairs. An info is
      // made for more.
      const labelled = name.endsWith('_info') ? names : [names.join(', ')];
      return [name, [type, ...labelled.map((list) => `by ${list || 'nothing'}`), ...words]];
    }),
  );
}
