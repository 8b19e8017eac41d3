import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { completionScript, SHELLS, type Shell } from '../../../src/cli/help/completion.ts';
import { createProgram } from '../../../src/cli/program.ts';
import { platformHas } from '../../support/platform.ts';

/** For each shell, code that loads the completion script and prints the candidates for a command line. */
const ASK: Record<Shell, string> = {
  bash: `source ./script
    COMP_WORDS=("$@")
    COMP_CWORD=$(($# - 1))
    _raftkv
    printf '%s\\n' "\${COMPREPLY[@]}"`,
  // Without a terminal, zsh lacks the functions that display candidates, so stub them.
  zsh: `compdef() {}
    _describe() { [[ $1 == -o ]] && shift; print -l -- "\${(@)\${(@P)2}%%:*}" }
    compadd() { shift; print -l -- "$@" }
    _files() { print -l -- *(N) }
    source ./script
    words=("$@") CURRENT=$#
    _raftkv`,
  fish: `source ./script; complete -C "$argv"`,
};

let folder: string;
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), 'raftkv-completion-'));
  writeFileSync(join(folder, 'cluster.json'), '');
});
afterAll(() => rmSync(folder, { recursive: true }));

/** Returns the candidates for the last word. Only bash and fish filter them by prefix. */
function complete(shell: Shell, ...words: readonly string[]): string[] {
  writeFileSync(join(folder, 'script'), completionScript(createProgram(), shell));
  const argv = shell === 'fish' ? [words.join(' ')] : [...(shell === 'bash' ? ['bash'] : ['zsh']), ...words];
  const flags = shell === 'zsh' ? ['-f'] : [];
  const output = execFileSync(shell, [...flags, '-c', ASK[shell], ...argv], { cwd: folder, encoding: 'utf8' });
  const offered = output.split('\n').map((line) => line.replace(/\t.*/, ''));
  return offered.filter((word) => word !== '' && word.startsWith(words.at(-1) ?? '')).sort();
}

for (const shell of SHELLS) {
  // On Windows, `bash` may be the launcher of WSL, which does not pass arguments on intact.
  const isMissing = !platformHas('POSIX shell') || spawnSync(shell, ['-c', 'true']).error !== undefined;
  describe.skipIf(isMissing)(`the completion of ${shell}${isMissing ? ', which is not installed' : ''}`, () => {
    it('offers the commands of cli, but not in place of a key', () => {
      expect(complete(shell, 'raftkv', 'cli', 'de')).toEqual(['decr', 'delete']);
      expect(complete(shell, 'raftkv', 'cli', 'get', 'de')).toEqual([]);
    });

    it('offers commands and subcommands', () => {
      expect(complete(shell, 'raftkv', 's')).toEqual(['slowlog', 'snapshot', 'spawn', 'status']);
      expect(complete(shell, 'raftkv', 'member', '')).toEqual([
        'add',
        'list',
        'promote',
        'remove',
        'replace',
        'update',
      ]);
      expect(complete(shell, 'raftkv', 'completion', '')).toEqual([...SHELLS].sort());
    });

    it('offers the options of the command', () => {
      expect(complete(shell, 'raftkv', 'member', 'add', '--no')).toEqual(['--no-wait', '--node']);
      expect(complete(shell, 'raftkv', 'member', 'list', '--no')).toEqual(['--node']);
    });

    it('offers the possible values of an option', () => {
      expect(complete(shell, 'raftkv', 'spawn', '--log-level', '')).toEqual(['debug', 'error', 'info', 'warn']);
      expect(complete(shell, 'raftkv', 'spawn', '--config', 'c')).toEqual(['cluster.json']);
      expect(complete(shell, 'raftkv', 'status', '-c', 'c')).toEqual(['cluster.json']);
      expect(complete(shell, 'raftkv', 'log', 'verify', 'c')).toEqual(['cluster.json']);
    });
  });
}
