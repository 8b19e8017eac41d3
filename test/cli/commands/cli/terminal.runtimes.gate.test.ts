import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { ApplicationMachine } from '../../../support/application-machine.ts';
import { type Cluster, startCluster } from '../../../support/cluster.ts';
import { HAS_TERMINAL, type Program, startInTerminal } from '../../../support/terminal.ts';

/** Uses the built `raftkv cli` in a real pseudo-terminal. Each test has key prefixes of its own. */

let cluster: Cluster;
let machine: ApplicationMachine;
beforeAll(async () => {
  cluster = await startCluster({ secure: true });
});
afterAll(() => cluster.stop());
beforeEach(() => {
  machine = new ApplicationMachine(cluster);
});

const PROMPT = /\w> /;
const QUESTION = /\[y\/N\] /;

async function store(...keys: string[]) {
  machine.write('commands', keys.map((key) => `set ${key} old\n`).join(''));
  expect((await machine.run('raftkv cli <commands'))[0]).toBe(0);
}

const keysWith = async (prefix: string) => (await machine.run(`raftkv cli keys ${prefix} 2>/dev/null`))[1].trim();
const read = async (key: string) => (await machine.run(`raftkv cli get ${key}`))[1];

/** The script outlives its terminal, so that the command gets no SIGHUP. */
function start(command: string): Program {
  const script = `trap : HUP; echo $PPID >terminal; export XDG_STATE_HOME=$PWD; ${command}; echo $? >exit`;
  return machine.start(script, startInTerminal);
}

async function startShell(): Promise<Program> {
  const shell = start('raftkv cli');
  await shell.waitFor(PROMPT);
  return shell;
}

/** Types before the command has started, while the terminal still does the line editing. */
async function startAfterTyping(command: string, text: string): Promise<Program> {
  const program = start(`until [ -e typed ]; do sleep 0.05; done; ${command}`);
  program.type(text);
  await program.waitFor(new RegExp(text.trim().slice(-3)));
  machine.write('typed', '');
  return program;
}

async function closeTerminal() {
  process.kill(Number(machine.read('terminal')), 'SIGKILL');
  await expect.poll(() => machine.read('exit')).not.toBe('');
}

async function exit(shell: Program) {
  shell.endInput();
  await shell.exited();
}

describe.runIf(HAS_TERMINAL)('Ctrl-C in the shell', () => {
  it('discards thousands of waiting lines and a half-typed one, and runs those after it', async () => {
    await store('wait:first', 'wait:last');
    const shell = await startShell();
    shell.type('follow wait:\r');
    await shell.waitFor(/wait:last: old/);
    shell.type(`${'delete wait:first\r'.repeat(5_000)}delete wait:last\rdelete wait:\x03set wait:next 1\r`);
    await shell.waitFor(/discarded 5,?001 commands[\s\S]*stored/);
    await exit(shell);
    expect(await keysWith('wait:')).toBe('wait:first\nwait:last\nwait:next');
  });

  it.each([
    { lost: 'a write', prefix: 'lost1:', before: 'begin\r', discarded: 'set lost1:a 1\r' },
    { lost: 'its start', prefix: 'lost2:', before: '', discarded: 'begin\rset lost2:a 1\r' },
    { lost: 'a line of a value', prefix: 'lost3:', before: 'begin\r', discarded: "set lost3:a 'one\r" },
  ])('keeps a transaction from committing that has lost $lost', async ({ prefix, before, discarded }) => {
    const shell = await startShell();
    shell.type(`${before}help abort\r`);
    await shell.waitFor(/Example: abort/);
    shell.type(`${discarded}\x03set ${prefix}b 2\rcommit\rset ${prefix}next 3\r`);
    await exit(shell);
    expect(await keysWith(prefix)).toBe(`${prefix}next`);
  });

  it('ends a transaction whose commit it discards', async () => {
    const shell = await startShell();
    shell.type('begin\rset end:a 1\r');
    await shell.waitFor(/stored/);
    shell.type("set end:b '\rbegin\r'\rcommit\r\x03set end:next 1\r");
    await exit(shell);
    expect(await keysWith('end:')).toBe('end:next');
  });

  it('leaves a transaction open if it only clears a half-typed line', async () => {
    const shell = await startShell();
    shell.type('begin\rset kept:a 1\r');
    await shell.waitFor(/stored/);
    shell.type('set kept:typo\x03commit\r');
    await exit(shell);
    expect(await keysWith('kept:')).toBe('kept:a');
  });
});

describe.runIf(HAS_TERMINAL)('a line without Enter', () => {
  it('does not run when the terminal closes', async () => {
    await store('user:1');
    const shell = await startShell();
    shell.type('delete user:1');
    await shell.waitFor(/delete user:1/);
    await closeTerminal();
    expect(await keysWith('user:')).toBe('user:1');
  });

  it('does not answer the question of a command when the terminal closes', async () => {
    await store('closed:1');
    const command = start('raftkv cli delete closed: --prefix');
    await command.waitFor(QUESTION);
    command.type('y');
    await command.waitFor(/y$/);
    await closeTerminal();
    expect(await keysWith('closed:')).toBe('closed:1');
  });

  it('is discarded by a question in the shell, and its transaction cannot commit', async () => {
    await store('join:1');
    const shell = await startShell();
    shell.type('delete join: --prefix\rbegin\rset join:first 1\rset join:last happ');
    await shell.waitFor(/discarding the unfinished command/);
    shell.type('y\r');
    await shell.waitFor(QUESTION);
    shell.type('y\r');
    await shell.waitFor(/deleted 1 item[\s\S]*the transaction is aborted/);
    shell.type('commit\r');
    await exit(shell);
    expect(await keysWith('join:')).toBe('');
  });

  it('is not joined to the answer that a command asks for', async () => {
    await store('early:1');
    const command = await startAfterTyping('raftkv cli delete early: --prefix', 'yes');
    await command.waitFor(QUESTION);
    command.type('\r');
    await command.exited();
    expect(await keysWith('early:')).toBe('early:1');
  });
});

describe.runIf(HAS_TERMINAL)('whole lines that are typed ahead', () => {
  it('run before Ctrl-D ends the shell', async () => {
    const shell = await startShell();
    shell.type('incr ahead\r'.repeat(200));
    await exit(shell);
    expect(await read('ahead')).toMatch(/^200\b/);
  });

  it('run if they were pasted together with the command that starts the shell', async () => {
    // Like bash, the script reads its own command in raw mode, and restores the terminal before it runs it.
    const prompt = 'stty -icanon -icrnl; echo ready; until [ -e typed ]; do sleep 0.05; done; stty icanon icrnl';
    const shell = start(`${prompt}; raftkv cli`);
    await shell.waitFor(/ready/);
    shell.type(`incr pasted${' '.repeat(80)}\r`.repeat(50));
    await shell.waitFor(/(incr pasted[\s\S]*?){40}/);
    machine.write('typed', '');
    await shell.waitFor(PROMPT);
    await exit(shell);
    expect(await read('pasted')).toBe('50');
  });

  it('answer the question of a command', async () => {
    await store('answered:1');
    await (await startAfterTyping('raftkv cli delete answered: --prefix', 'yes\r')).exited();
    expect(await keysWith('answered:')).toBe('');
  });
});

describe.runIf(HAS_TERMINAL)('a value that the terminal edits', () => {
  const LONG = `${'x'.repeat(6_000)}end`;
  const REFUSAL = /may have cut a line short/;

  it.each(['-', '--file /dev/stdin'])('is refused if its line is too long, with %s', async (source) => {
    await store('cut');
    const command = start(`raftkv cli set cut ${source}`);
    command.type(`${LONG}\r`);
    await exit(command);
    expect(command.output()).toMatch(REFUSAL);
    expect({ exit: machine.read('exit').trim(), value: await read('cut') }).toEqual({ exit: '2', value: 'old' });
  });

  it('is refused if it was typed before the shell started', async () => {
    await store('cut:early', 'cut:other');
    const shell = await startAfterTyping('raftkv cli', `set cut:early ${LONG}\r`);
    await shell.waitFor(REFUSAL);
    await shell.waitFor(PROMPT);
    shell.type('set cut:other new\r');
    await exit(shell);
    expect({ early: await read('cut:early'), other: await read('cut:other') }).toEqual({ early: 'old', other: 'new' });
  });

  it('is stored whole if a program sends its line in parts', async () => {
    const command = start('raftkv cli set whole:parts -');
    command.type(`${'x'.repeat(3_000)}\x04`.repeat(3));
    await exit(command);
    expect(await read('whole:parts')).toBe('x'.repeat(9_000));
  });

  it('is stored whole if a program types ahead in raw mode', async () => {
    const shell = start('stty -icanon; echo ready; until [ -e typed ]; do sleep 0.05; done; raftkv cli');
    await shell.waitFor(/ready/);
    shell.type(`set whole:raw ${LONG}\r`);
    await shell.waitFor(/xxx/);
    machine.write('typed', '');
    await shell.waitFor(/stored/);
    await exit(shell);
    expect(await read('whole:raw')).toBe(LONG);
  });

  it('is stored whole in short lines, or in the shell', async () => {
    const lines = `${'x'.repeat(64)}\n`.repeat(100);
    const command = start('raftkv cli set whole:lines -');
    command.type(lines);
    await exit(command);
    const shell = await startShell();
    shell.type(`set whole:line ${LONG}\r`);
    await exit(shell);
    expect(command.output() + shell.output()).not.toMatch(REFUSAL);
    expect(await read('whole:lines')).toBe(lines);
    expect(await read('whole:line')).toBe(LONG);
  });

  it('is not stored if the terminal closes before Ctrl-D', async () => {
    await store('hangup');
    const command = start('raftkv cli set hangup -');
    // More than the terminal can hold, so the command is reading once the end has been echoed.
    command.type(`${`${'x'.repeat(63)}\r`.repeat(200)}end\r`);
    await command.waitFor(/end/);
    await closeTerminal();
    expect(await read('hangup')).toBe('old');
  });
});
