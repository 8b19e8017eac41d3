import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { expect, inject } from 'vitest';
import { startOnMachine } from './machine.ts';
import { blocksOf, type Namespace } from './namespace.ts';

/** Runs the programs in `pods` in a pod of their own. */

export interface Application {
  /** Checks that the application has made progress since the last check, without a failed call or a lost lock. */
  expectUndisturbed(during: string): Promise<void>;
  stop(): Promise<void>;
}

const POD = `
apiVersion: v1
kind: Pod
metadata: { name: application }
spec:
  terminationGracePeriodSeconds: 0
  securityContext: { runAsNonRoot: true, seccompProfile: { type: RuntimeDefault } }
  containers:
    - name: application
      image: current
      imagePullPolicy: Never
      command: [sleep, infinity]
      resources: { requests: { cpu: 50m } }
      securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: [ALL] } }
      volumeMounts: [{ name: credentials, mountPath: /etc/raftkv-client }]
  volumes: [{ name: credentials, secret: { secretName: raftkv-client, optional: true } }]
`;
const namespacesWithPod = new Set<Namespace>();

/** Returns the command that runs `file` followed by `statements`. */
async function prepareProgram(namespace: Namespace, file: string, statements: string): Promise<string> {
  if (!namespacesWithPod.has(namespace))
    await namespace.run('kubectl create -f - && kubectl wait --for=condition=Ready --timeout=5m pod/application', POD);
  namespacesWithPod.add(namespace);
  const program = `import { readFileSync } from 'node:fs';
    import { connect } from 'raftkv';
    ${readFileSync(join(import.meta.dirname, 'pods', file), 'utf8')}
    ${statements}`;
  const quoted = `'${program.replaceAll("'", "'\\''")}'`;
  return `kubectl exec --namespace ${namespace.name} -i application -- node --input-type=module --eval ${quoted}`;
}

/** @param connection a block of the guide that defines `store` */
export async function startApplication(
  namespace: Namespace,
  connection = blocksOf('Connect applications')[0],
): Promise<Application> {
  const command = await prepareProgram(namespace, 'application.js', `await run(() => { ${connection} return store; })`);
  const child = startOnMachine(inject('machinePid'), command);
  const closed = once(child, 'close');
  child.stderr.pipe(process.stderr);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const application: Application = {
    async expectUndisturbed(during) {
      child.stdin.write('\n');
      const { value = 'the application has exited' } = await lines.next();
      console.log(`${namespace.name}, ${during}: ${value}`);
      const { failures, writes } = JSON.parse(value);
      expect(failures).toEqual([]);
      expect(writes).toBeGreaterThan(0);
    },
    async stop() {
      child.stdin.end();
      await closed;
    },
  };
  await application.expectUndisturbed('start');
  return application;
}

/** Calls a function of pods/writer.js, and returns the reasons or codes of its failed writes. */
export async function runWriter(namespace: Namespace, ids: readonly number[], call: string): Promise<string> {
  const nodes = JSON.stringify(ids.map((id) => `raftkv-${id}.raftkv-nodes`));
  const statements = `const store = connect({ nodes: ${nodes}, discovery: false }); await ${call}; process.exit();`;
  return (await namespace.run(await prepareProgram(namespace, 'writer.js', statements))).trim();
}
