import { setTimeout } from 'node:timers/promises';
import { beforeAll, beforeEach, inject } from 'vitest';
import type { StatusBody } from '../../src/server/admin/admin-port.ts';
import { markedBlocks } from '../hosts/story.ts';
import { runOnMachine } from './machine.ts';

declare module 'vitest' {
  interface ProvidedContext {
    machinePid: number;
  }
}

interface Status {
  readonly leader: number;
  readonly voters: readonly number[];
  readonly nodes: readonly StatusBody[];
}

export const MANIFEST = 'deploy/kubernetes/base/raftkv.yaml';
const CONFIG = 'deploy/kubernetes/base/cluster.json';
/** Dozens of nodes share the machine, and with the default timing they would start elections whenever it is busy. */
export const TIMING = { electionTimeoutMs: 1_500, heartbeatIntervalMs: 300 };
/** Each attempt starts processes, which take CPU time from the pods. */
const RETRY_INTERVAL_MS = 3_000;
const RETRY_MS_MAX = 300_000;

export const blocksOf = (heading: string) => markedBlocks('containers', 'deployment', heading);

/** A Kubernetes namespace, and the directory with a copy of `deploy` in which its operator follows the guide. */
export class Namespace {
  readonly name: string;

  constructor(name: string) {
    this.name = name;
  }

  async create(): Promise<void> {
    const script = `mkdir /root/${this.name} && cp $KUBECONFIG /root/${this.name}/kubeconfig`;
    await runOnMachine(inject('machinePid'), script);
    await this.run(`kubectl create namespace ${this.name}
      kubectl label namespace ${this.name} pod-security.kubernetes.io/enforce=restricted
      kubectl config set-context --current --namespace ${this.name}
      kubectl wait --for=create serviceaccount/default`);
    await this.checkOut('current');
  }

  run(script = 'false', input?: string): Promise<string> {
    return runOnMachine(inject('machinePid'), `cd /root/${this.name}; KUBECONFIG=$PWD/kubeconfig\n${script}`, input);
  }

  /** Repeats the script until it succeeds. */
  async retry(script = 'false'): Promise<string> {
    for (const deadlineMs = performance.now() + RETRY_MS_MAX; ; await setTimeout(RETRY_INTERVAL_MS)) {
      try {
        return await this.run(script);
      } catch (error) {
        if (performance.now() > deadlineMs) throw error;
      }
    }
  }

  /** Runs one block of a section of the guide, as an operator without an overlay. */
  follow(heading: string, index = 0): Promise<string> {
    return this.run(`MANIFESTS=deploy/kubernetes/base\n${blocksOf(heading)[index] ?? 'false'}`);
  }

  /** Copies a release's manifests. Their requests are lowered so that all pods fit on the machine; the limits stay. */
  async checkOut(release: 'previous' | 'current'): Promise<void> {
    await this.run(`rm -rf deploy && cp -R /mnt/${release}/deploy .`);
    await this.edit(MANIFEST, /requests: \{ cpu.*/, 'requests: { cpu: 50m, memory: 64Mi }');
    await this.configure(TIMING);
  }

  async edit(path: string, pattern: string | RegExp, replacement: string): Promise<void> {
    const text = await this.run(`cat ${path}`);
    const edited = text.replace(pattern, replacement);
    if (edited === text) throw new Error(`replacing ${pattern} does not change ${path}`);
    await this.run(`cat > ${path}`, edited);
  }

  /** Sets top-level fields of `cluster.json`. */
  async configure(settings: object): Promise<void> {
    await this.run(`cat > ${CONFIG}`, JSON.stringify({ ...(await this.config()), ...settings }));
  }

  async config(): Promise<{ readonly nodes: readonly object[] }> {
    return JSON.parse(await this.run(`cat ${CONFIG}`));
  }

  raftkv(args: string): Promise<string> {
    return this.run(`kubectl exec raftkv-1 -- raftkv ${args}`);
  }

  /** Retries the write, because other pods can starve the nodes for longer than the command's timeout. */
  async setMarker(value: string): Promise<void> {
    await this.retry(`kubectl exec raftkv-1 -- raftkv cli set marker ${value}`);
  }

  /** Waits until every member is ready, caught up and connected. */
  async status(): Promise<Status> {
    return JSON.parse(await this.raftkv('status --wait --json 2>/dev/null'));
  }

  /** Returns one field of each node's pod. */
  async podFields(path: string): Promise<string[]> {
    const output = await this.run(`kubectl get pods -l app.kubernetes.io/name=raftkv -o jsonpath='{.items[*]${path}}'`);
    return output.split(' ');
  }

  /** Drops the packets between a node and its peers while `work` runs. */
  async whilePartitioned(id: number, work: () => Promise<unknown>): Promise<void> {
    const address = (await this.podFields('.status.podIP'))[id - 1];
    const iptables = (action: string) =>
      this.run(`for side in -s -d; do iptables ${action} FORWARD $side ${address} -p tcp --dport 12211 -j DROP; done`);
    await iptables('--insert');
    await work().finally(() => iptables('--delete'));
  }

  async printPods(): Promise<void> {
    const script = 'kubectl get pods -o wide; kubectl logs -l app.kubernetes.io/name --prefix --ignore-errors';
    console.error(`== ${this.name}\n${await this.run(script).catch(String)}`);
  }
}

/** Creates a namespace for the enclosing suite. */
export function useNamespace(name: string): Namespace {
  const namespace = new Namespace(name);
  beforeAll(async () => {
    await namespace.create();
    return () => namespace.run(`kubectl delete namespace ${name} --wait=false`);
  });
  beforeEach(({ onTestFailed }) => onTestFailed(() => namespace.printPods()));
  return namespace;
}
