import { existsSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join, resolve } from 'node:path';
import { onTestFinished } from 'vitest';
import type { Cluster } from './cluster.ts';
import { PASSWORD, USER } from './secure-cluster.ts';
import { type Program, startPiped } from './terminal.ts';

/** A directory without cluster.json, whose scripts run the built `raftkv` with an application's credentials. */
export class ApplicationMachine {
  readonly folder: string;
  readonly #env: NodeJS.ProcessEnv;

  /** @param cluster must be `secure` */
  constructor(cluster: Cluster) {
    this.folder = mkdtempSync(join(cluster.folder, 'application-'));
    symlinkSync(resolve(import.meta.dirname, '../../bin/raftkv.js'), join(this.folder, 'raftkv'));
    this.#env = {
      PATH: [this.folder, process.env['PATH']].join(delimiter),
      RAFTKV_URL: `raftkvs://${USER}@${cluster.addresses.join()}`,
      RAFTKV_PASSWORD: PASSWORD,
      RAFTKV_TLS_CA: '../certs/ca.crt',
      RAFTKV_TLS_CLIENT_CERT: '../certs/client.crt',
      RAFTKV_TLS_CLIENT_KEY: '../certs/client.key',
    };
  }

  /** Writes an executable file. */
  write(name: string, text: string): void {
    writeFileSync(join(this.folder, name), text, { mode: 0o700 });
  }

  /** Empty if the file does not exist yet. */
  read(name: string): string {
    return existsSync(join(this.folder, name)) ? readFileSync(join(this.folder, name), 'utf8') : '';
  }

  start(script: string, launch = startPiped): Program {
    const program = launch(['sh', '-c', script], { cwd: this.folder, env: this.#env });
    onTestFinished(() => program.close());
    return program;
  }

  async run(script: string): Promise<[exit: number | string, output: string]> {
    const program = this.start(script);
    program.endInput();
    return [await program.exited(), program.output()];
  }
}
