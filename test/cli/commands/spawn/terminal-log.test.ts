import { describe, expect, it } from 'vitest';
import { TerminalLog } from '../../../../src/cli/commands/spawn/terminal-log.ts';
import { createManualClock } from '../../fake-cluster.ts';

function createLog(isVerbose = false) {
  const clock = createManualClock();
  const shown: string[] = [];
  const log = new TerminalLog({ clock, isVerbose: () => isVerbose, show: (line) => shown.push(line) });
  const write = (nodeId: number, level: string, msg: string, fields = {}) => {
    const line = JSON.stringify({ level, ...fields, msg });
    log.write(line, { nodeId, stream: 'stdout' });
    return line;
  };
  return { log, clock, shown, write, messages: () => shown.map((line) => JSON.parse(line).msg) };
}

describe('the log of spawn in a terminal', () => {
  it('shows only warnings and crash output before the banner', () => {
    const { log, clock, shown, write } = createLog();
    write(1, 'info', 'listening');
    const warning = write(1, 'warn', 'the disk is slow', { syncMs: 900 });
    log.write('{"level": broken}', { nodeId: 2, stream: 'stderr' });
    log.enter('serving');
    expect(shown).toEqual([warning, '{"level": broken}']);
    expect(clock.timers).toEqual([]);
  });

  it('shows the whole log of a start that hangs', () => {
    const { clock, shown, write } = createLog();
    const early = write(1, 'info', 'listening', { clientPort: 11211 });
    clock.timers[0]?.fire();
    const late = write(1, 'info', 'connection to peer is lost', { peer: 2 });
    expect(shown).toEqual([early, late]);
  });

  it('shows crashes, elections and new process ids while serving', () => {
    const { log, write, messages } = createLog();
    log.enter('serving');
    write(1, 'info', 'a peer has gone', { peer: 2, connected: false });
    write(0, 'warn', 'node 2 exited', { signal: 'SIGKILL' });
    write(1, 'info', 'node 3 is the leader', { leader: 3, term: 2 });
    write(0, 'info', 'node 2 started', { nodePid: 47 });
    expect(messages()).toEqual(['node 2 exited (SIGKILL)', 'node 3 is the leader (term 2)', 'node 2 started (pid 47)']);
  });

  it('hides the warnings about listed non-members, in any words, but no other refusal', () => {
    const { write, messages } = createLog();
    write(1, 'warn', 'listed', { nonMembers: [4] });
    write(1, 'warn', 'refused node 4', { refusal: 'unknownPeer', claimedPeer: 4 });
    write(4, 'warn', 'refused by node 1', { refusal: 'unknownPeer', peer: 1 });
    write(1, 'warn', 'refused node 5', { refusal: 'unknownPeer', claimedPeer: 5 });
    write(1, 'warn', 'another cluster', { refusal: 'wrongCluster', claimedPeer: 4 });
    expect(messages()).toEqual(['refused node 5', 'another cluster']);
  });

  it('shows only problems and the outcome of a shutdown', () => {
    const { log, write, messages } = createLog();
    log.enter('stopping');
    write(1, 'info', 'no leader');
    write(1, 'error', 'cannot sync');
    write(0, 'info', 'all nodes stopped');
    expect(messages()).toEqual(['cannot sync', 'all nodes stopped']);
  });

  it('hides nothing at the debug level', () => {
    const { shown, write } = createLog(true);
    const line = write(1, 'info', 'listening', { clientPort: 11211 });
    expect(shown).toEqual([line]);
  });
});
