import type { ClusterView, NodeSample } from '../../src/server/feed/types.ts';
import type { Cluster } from '../support/cluster.ts';
import { runCommandInProcess } from '../support/command-in-process.ts';
import type { CommandResult } from '../support/node-process.ts';
import { namesInJson, wordsIn } from './json-names.ts';
import type { Facts } from './names.ts';

/** Maps placeholders to paths that differ between runs. */
type Paths = Readonly<Record<string, string>>;

/** Queries a cluster as applications do, and collects the names in the responses. */
export class Session {
  readonly names: Record<string, Facts> = {};
  readonly cluster: Cluster;
  readonly #login: Readonly<Record<string, string>>;

  /** @param login the headers that the admin port requires */
  constructor(cluster: Cluster, login: Readonly<Record<string, string>> = {}) {
    this.#login = login;
    this.cluster = cluster;
  }

  /** Runs a command that connects to the cluster. */
  async run(command: string, paths: Paths = {}): Promise<void> {
    const result = await this.cluster.command(...wordsOf(command, paths));
    this.names[`raftkv ${command}`] = namesInResult(result);
  }

  /** Runs a command that only works on files. */
  async runOffline(command: string, paths: Paths): Promise<void> {
    const result = await runCommandInProcess(wordsOf(command, paths));
    this.names[`raftkv ${command}`] = namesInResult(result);
  }

  /**
   * Records only the exit code, for commands that share another command's output. `when` describes what else the exit
   * code depends on.
   */
  async exitCode(command: string, when = ''): Promise<void> {
    this.names[`raftkv ${command}${when}`] = codesOf(await this.cluster.command(...command.split(' ')));
  }

  async get(path: string, node: number, when = '', isWanted = (_name: string) => true): Promise<void> {
    const facts = Object.entries(await namesInResponse(await this.fetch(path, node)));
    this.names[`GET ${path}${when}`] = Object.fromEntries(facts.filter(([name]) => isWanted(name)));
  }

  async post(path: string, change: object, node: number, when = ''): Promise<void> {
    const body = JSON.stringify(change);
    const response = await this.fetch(path, node, {
      method: 'POST',
      body,
      headers: { ...this.#login, ...JSON_HEADERS },
    });
    this.names[`POST ${path} ${body}${when}`] = await namesInResponse(response);
  }

  /** Records the first complete event. Some fields are measured, or occur, only while a client is watching. */
  async event(node: number): Promise<void> {
    const response = await this.fetch('/events', node);
    const writer = await this.cluster.connect(node);
    let text = '';
    for await (const part of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
      await writer.set('watched', 'x');
      text += part;
      const events = text.matchAll(/^event: cluster\ndata: (.+)$/gm);
      const whole = Array.from(events, ([, json = '']) => withoutTimingEffects(JSON.parse(json))).find(isWhole);
      if (whole === undefined) continue;
      this.names['GET /events'] = namesInJson(whole);
      return;
    }
  }

  async metrics(node: number): Promise<void> {
    this.names['GET /metrics'] = namesInMetrics(await (await this.fetch('/metrics', node)).text());
  }

  fetch(path: string, id: number, init: RequestInit = {}): Promise<Response> {
    const { host, adminPort } = this.cluster.node(id);
    return fetch(`http://${host}:${adminPort}${path}`, { redirect: 'manual', headers: this.#login, ...init });
  }
}

function wordsOf(command: string, paths: Paths): string[] {
  return command.split(' ').map((word) => paths[word] ?? word);
}

/** Returns the codes, and the names in the output if it is JSON. */
export function namesInResult(result: CommandResult): Facts {
  return { ...codesOf(result), ...namesInJson(parseLines(result.stdout)) };
}

/** Returns the exit code, and the error codes in the human-readable output. */
function codesOf({ code, stderr }: CommandResult): Facts {
  const words = stderr.split('\n').flatMap(wordsIn);
  return { 'exit code': [`${code}`], ...(words.length > 0 && { 'error code': words.map((word) => `says ${word}`) }) };
}

/** Parses one JSON value, or one per line. Returns undefined for human-readable text. */
function parseLines(text: string): unknown {
  if (!/^[[{]/.test(text)) return undefined;
  const lines = text.trimEnd().split(/\n(?=\{)/);
  return lines.length === 1 ? JSON.parse(text) : lines.map((line) => JSON.parse(line));
}

const JSON_HEADERS = { 'content-type': 'application/json' };
/** The headers that applications read. The others are for browsers and for HTTP itself. */
const HEADERS =
  /^(location|allow|content-type|content-disposition|etag|idempotent-replayed|access-control-.+|(x-)?raftkv-.+)$/;

export async function namesInResponse(response: Response): Promise<Facts> {
  const type = response.headers.get('content-type') ?? '';
  // Other bodies have no names, and that of `GET /log` never ends.
  const json = type.startsWith('application/json') ? await response.text() : await response.body?.cancel();
  return {
    'status code': [`${response.status}`],
    ...Object.fromEntries(
      [...response.headers.keys()].filter((name) => HEADERS.test(name)).map((name) => [`header ${name}`, []]),
    ),
    'header content-type': [type],
    ...(json ? namesInJson(JSON.parse(json)) : {}),
  };
}

const DENIED_VOTES = ['declined', 'wouldNotVote', 'refused', 'rejected'];

/**
 * Removes what only a busy machine causes: elections without a winner, denied votes, stalls and leadership transfers.
 */
function withoutTimingEffects(view: ClusterView): ClusterView {
  const hasWinner = ({ leader }: { readonly leader: number | null }) => leader !== null;
  const nodes = view.nodes.map(({ sample, ...node }) => ({
    ...node,
    sample: sample && {
      ...withoutPast(sample),
      elections: sample.elections.filter(hasWinner),
      electionSteps: sample.electionSteps
        ?.filter(hasWinner)
        .map((election) => ({ ...election, steps: election.steps.filter(({ what }) => !DENIED_VOTES.includes(what)) })),
      incidents: sample.incidents?.filter(({ kind }) => kind !== 'stall' && kind !== 'transfer'),
    },
  }));
  return { ...view, nodes };
}

/** A watcher gets each node's `past` only once, so the first complete event has it only by chance. */
const withoutPast = ({ past: _, ...sample }: NodeSample): NodeSample => sample;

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
export function namesInMetrics(text: string): Facts {
  const types = text.matchAll(/^# TYPE (raftkv_\w+) (\w+)$/gm);
  return Object.fromEntries(
    Array.from(types, ([, name = '', type = '']) => {
      const samples = text.matchAll(new RegExp(`^${name}(?:_bucket|_sum|_count)?\\{(.*)\\} `, 'gm'));
      const labels = Array.from(samples, ([, list = '']) => [...list.matchAll(/(\w+)="([^"]*)"/g)]).flat();
      const names = [...new Set(labels.map(([, label]) => label))].sort();
      const words = new Set(labels.flatMap(([pair, , value = '']) => (wordsIn(value).length > 0 ? [pair] : [])));
      // An additional label would split a series and break expressions that join two metrics. Info metrics are designed
      // to gain labels.
      const labelled = name.endsWith('_info') ? names : [names.join(', ')];
      return [name, [type, ...labelled.map((list) => `by ${list || 'nothing'}`), ...words]];
    }),
  );
}
