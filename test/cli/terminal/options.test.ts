import { afterEach, describe, expect, it, vi } from 'vitest';
import { withNodeCommand } from '../../../src/cli/definitions/node.ts';
import { newProgram } from '../../../src/cli/run.ts';
import { idInHostName, nodeArguments } from '../../../src/cli/terminal/options.ts';

/** Returns the options that `raftkv node` parses from a command line. */
async function optionsOf(argv: readonly string[]): Promise<unknown> {
  const program = withNodeCommand(newProgram(), async () => {});
  let options: unknown;
  program.commands[0]?.action((read: unknown) => {
    options = read;
  });
  await program.parseAsync(argv, { from: 'user' });
  return options;
}

afterEach(() => {
  vi.unstubAllEnvs();
});

describe('the command line of a node', () => {
  it('round-trips the arguments that the spawner generates', async () => {
    const options = { id: 3, config: '/etc/cluster.json', dataDir: '-my data', logLevel: 'debug' };
    expect(await optionsOf(nodeArguments(options))).toEqual({ ...options, join: false });
    expect(await optionsOf(nodeArguments({ id: 1, config: 'a' }))).toEqual({ id: 1, config: 'a', join: false });
  });

  it('can take the id and configuration from the environment, as in a container', async () => {
    vi.stubEnv('RAFTKV_ID', '2');
    vi.stubEnv('RAFTKV_CONFIG', '/etc/raftkv/cluster.json');
    expect(await optionsOf(['node'])).toEqual({ id: 2, config: '/etc/raftkv/cluster.json', join: false });
  });
});

describe('--id-from-hostname', () => {
  it.each([
    ['raftkv-3', 3],
    ['db12', 12],
    ['raftkv-2.raftkv-nodes.default.svc.cluster7', 2],
  ])('finds the id in %s', (hostName, id) => {
    expect(idInHostName(hostName)).toBe(id);
  });

  it.each(['raftkv-0', 'ada', 'ada.example7', ''])('rejects %j', (hostName) => {
    expect(() => idInHostName(hostName)).toThrow('does not end in a positive number');
  });
});
