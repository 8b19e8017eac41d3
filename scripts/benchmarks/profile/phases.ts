import { readFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

/** Attributes CPU profile samples to the phases of an operation. */

/** The subset of the `node --cpu-prof` format that is used here. Times are in µs of the monotonic clock. */
interface CpuProfile {
  readonly nodes: readonly ProfileNode[];
  readonly startTime: number;
  /** The node that was running at each sample. */
  readonly samples: readonly number[];
  /** The time since the previous sample. */
  readonly timeDeltas: readonly number[];
}

interface ProfileNode {
  readonly id: number;
  readonly callFrame: {
    readonly functionName: string;
    readonly url: string;
    readonly lineNumber: number;
    readonly columnNumber: number;
  };
  readonly children?: readonly number[];
}

/**
 * Maps source path prefixes to phases, in the order a write passes through them. The first match wins. Time in Node.js
 * internals is attributed to the calling phase.
 */
const PHASES: readonly (readonly [path: string, phase: string])[] = [
  ['memcached/', 'parse requests, encode replies'],
  ['server/', 'connections: order, replies, sockets'],
  ['replica/applying/applier.ts', 'apply entries'],
  ['replica/applying/apply-entry.ts', 'apply entries'],
  ['replica/writes/', 'gather and propose writes'],
  ['replica/reads/read-path.ts', 'confirm reads'],
  ['kv/operations/', 'encode and check write batches'],
  ['kv/', 'apply entries'],
  ['raft/', 'Raft core'],
  ['replica/peers/', 'messages and frames of peers'],
  ['transport/', 'messages and frames of peers'],
  ['replica/log/', 'write the log'],
  ['storage/', 'write the log'],
  ['replica/', 'loop of the node'],
];
const OTHER_CODE = 'rest of raftkv';
const NODE_ITSELF = 'Node.js itself: events, reads of sockets';
const GARBAGE_COLLECTION = 'garbage collection (main thread)';
const IDLE = '(idle)';

export class PhaseCounter {
  /** The sampled time of each phase, and the self time of each function. Only the ratios are meaningful. */
  readonly phases = new Map<string, number>();
  readonly functions = new Map<string, number>();
  readonly #src: string;
  readonly #maps = new Map<string, SourceMap | null>();

  /** @param root the folder of the checkout that ran */
  constructor(root: string) {
    this.#src = resolve(root, 'src');
  }

  /** Adds the samples between two times of `process.hrtime`, in µs. */
  add(text: string, fromUs: number, toUs: number): void {
    const { nodes, startTime, samples, timeDeltas }: CpuProfile = JSON.parse(text);
    const places = this.#placesOf(nodes);
    let atUs = startTime;
    for (const [i, sample] of samples.entries()) {
      const spentUs = timeDeltas[i] ?? 0;
      atUs += spentUs;
      const place = places.get(sample);
      if (atUs < fromUs || atUs > toUs || place === undefined || place.name === IDLE) continue;
      this.phases.set(place.phase, (this.phases.get(place.phase) ?? 0) + spentUs);
      this.functions.set(place.name, (this.functions.get(place.name) ?? 0) + spentUs);
    }
  }

  #placesOf(nodes: readonly ProfileNode[]): Map<number, { readonly phase: string; readonly name: string }> {
    const byId = new Map(nodes.map((node) => [node.id, node]));
    const places = new Map<number, { readonly phase: string; readonly name: string }>();
    const visit = (node: ProfileNode, outer: string) => {
      const { functionName } = node.callFrame;
      const source = this.#sourceOf(node);
      const phase = functionName === '(garbage collector)' ? GARBAGE_COLLECTION : (phaseOf(source) ?? outer);
      const where = source ?? (node.callFrame.url || 'native');
      places.set(node.id, { phase, name: functionName === IDLE ? IDLE : `${functionName || 'anonymous'}  ${where}` });
      for (const id of node.children ?? []) {
        const child = byId.get(id);
        if (child !== undefined) visit(child, phase);
      }
    };
    const [rootNode] = nodes;
    if (rootNode !== undefined) visit(rootNode, NODE_ITSELF);
    return places;
  }

  /** Returns the path of the source file relative to `src`, or null if the function is not part of raftkv. */
  #sourceOf({ callFrame }: ProfileNode): string | null {
    const { url, lineNumber, columnNumber } = callFrame;
    if (!url.startsWith('file:') || url.includes('/node_modules/')) return null;
    const file = fileURLToPath(url);
    const entry = this.#mapOf(file)?.findEntry(lineNumber, columnNumber);
    if (entry === undefined || !('originalSource' in entry)) return null;
    return relative(this.#src, resolve(file, '..', entry.originalSource));
  }

  #mapOf(file: string): SourceMap | null {
    const known = this.#maps.get(file);
    if (known !== undefined) return known;
    let map: SourceMap | null = null;
    try {
      map = new SourceMap(JSON.parse(readFileSync(`${file}.map`, 'utf8')));
    } catch {
      // `bin/raftkv.js` has none.
    }
    this.#maps.set(file, map);
    return map;
  }
}

function phaseOf(source: string | null): string | undefined {
  if (source === null) return undefined;
  return PHASES.find(([path]) => source.startsWith(path))?.[1] ?? OTHER_CODE;
}
