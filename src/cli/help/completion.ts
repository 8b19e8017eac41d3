import type { Command, Option } from 'commander';
import { PATH_PLACEHOLDER, Command as RaftkvCommand } from '../terminal/command.ts';

/**
 * Generates tab completion scripts for bash, zsh and fish from the command definitions, so they always cover every
 * command and option. Each script finds the subcommand typed so far, then offers what may follow it.
 */

export const SHELLS = ['bash', 'zsh', 'fish'] as const;
export type Shell = (typeof SHELLS)[number];

export function completionScript(program: Command, shell: Shell): string {
  const scopes = collectScopes(program, '');
  return { bash: bashScript, zsh: zshScript, fish: fishScript }[shell](scopes);
}

/** The completions available after a given command. */
interface CompletionScope {
  /** The command path, such as `member add`; empty for `raftkv` itself. */
  readonly path: string;
  /** Subcommands or argument choices, each with its description. */
  readonly words: readonly (readonly [word: string, what: string])[];
  readonly options: readonly Option[];
  /** Whether any argument is a file or directory. */
  readonly takesFiles: boolean;
}

function collectScopes(command: Command, path: string): CompletionScope[] {
  const help = command.createHelp();
  const commands = help.visibleCommands(command);
  const completions = command instanceof RaftkvCommand ? command.completions : [];
  const scope = {
    path,
    words: [
      ...commands.map((each) => [each.name(), each.summary() || each.description()] as const),
      ...completions.map((word) => [word, 'command'] as const),
      ...command.registeredArguments.flatMap(({ argChoices = [], description }) =>
        argChoices.map((choice) => [choice, description] as const),
      ),
    ],
    options: help.visibleOptions(command),
    takesFiles: command.registeredArguments.some((argument) => PATH_PLACEHOLDER.test(argument.name())),
  };
  const afterCompletions = completions.map((word) => ({ ...scope, path: `${path} ${word}`, words: [] }));
  return [
    scope,
    ...afterCompletions,
    ...commands.flatMap((each) => collectScopes(each, `${path} ${each.name()}`.trim())),
  ];
}

/**
 * Returns how to complete an option's value: from a list of choices, with file names, or not at all (`other`). Returns
 * null if the option takes no value.
 */
function valueCompletionOf({
  argChoices,
  flags,
  required,
  optional,
}: Option): readonly string[] | 'files' | 'other' | null {
  if (!required && !optional) return null;
  return argChoices ?? (PATH_PLACEHOLDER.test(flags) ? 'files' : 'other');
}

const optionNamesOf = ({ short, long }: Option) => [long, short].filter((name) => name !== undefined);
/** Quotes text as a literal word for bash, zsh and fish. */
const shellQuote = (text: string) => `'${text.replaceAll("'", `'\\''`)}'`;
const joinAndQuote = (list: readonly string[]) => shellQuote(list.join(' '));

/** Generates the `case` branches that complete option values, keyed by `command:option`. */
function valueCases(
  scopes: readonly CompletionScope[],
  files: string,
  choices: (list: readonly string[]) => string,
): string[] {
  return scopes.flatMap(({ path, options }) =>
    options.flatMap((option) => {
      const value = valueCompletionOf(option);
      if (value === null) return [];
      const patterns = optionNamesOf(option).map((name) => shellQuote(`${path}:${name}`));
      const action = value === 'files' ? files : value === 'other' ? '' : choices(value);
      return [`    ${patterns.join('|')}) ${action}${action === '' ? '' : '; '}return ;;`];
    }),
  );
}

const quotedPaths = (scopes: readonly CompletionScope[]) =>
  scopes.flatMap(({ path }) => (path === '' ? [] : [shellQuote(path)]));

function bashScript(scopes: readonly CompletionScope[]): string {
  const lists = scopes.map(({ path, words, options, takesFiles }) => {
    const names = joinAndQuote(words.map(([word]) => word));
    return `    ${shellQuote(path)}) words=${names} options=${joinAndQuote(options.flatMap(optionNamesOf))} files=${takesFiles ? 1 : ''} ;;`;
  });
  return `# Completion of raftkv for bash. In ~/.bashrc:  eval "$(raftkv completion bash)"
_raftkv_files() {
  local IFS=$'\\n'
  # bash 3 has no compopt, so it adds a space after a directory.
  compopt -o filenames 2>/dev/null
  COMPREPLY=($(compgen -f -- "$1"))
}
_raftkv() {
  local word=\${COMP_WORDS[COMP_CWORD]} place= next i words options files
  COMPREPLY=()
  for ((i = 1; i < COMP_CWORD; i++)); do
    next="\${place:+$place }\${COMP_WORDS[i]}"
    case $next in
      ${quotedPaths(scopes).join('|')}) place=$next ;;
    esac
  done
  case "$place:\${COMP_WORDS[COMP_CWORD-1]}" in
${valueCases(scopes, '_raftkv_files "$word"', (list) => `COMPREPLY=($(compgen -W ${joinAndQuote(list)} -- "$word"))`).join('\n')}
  esac
  case $place in
${lists.join('\n')}
  esac
  if [[ $word == -* ]]; then
    COMPREPLY=($(compgen -W "$options" -- "$word"))
  elif [[ -n $files ]]; then
    _raftkv_files "$word"
  else
    COMPREPLY=($(compgen -W "$words" -- "$word"))
  fi
}
complete -F _raftkv raftkv
`;
}

function zshScript(scopes: readonly CompletionScope[]): string {
  const described = (name: string, description: string) => shellQuote(`${name.replaceAll(':', '\\:')}:${description}`);
  const lists = scopes.map(({ path, words, options, takesFiles }) => {
    const names = words.map(([word, description]) => described(word, description));
    const flags = options.flatMap((option) => optionNamesOf(option).map((name) => described(name, option.description)));
    return `    ${shellQuote(path)}) commands=(${names.join(' ')}) options=(${flags.join(' ')}) files=${takesFiles ? 1 : ''} ;;`;
  });
  return `#compdef raftkv
# Completion of raftkv for zsh. In ~/.zshrc, after compinit:  source <(raftkv completion zsh)
_raftkv() {
  local place= next files i
  local -a commands options
  for ((i = 2; i < CURRENT; i++)); do
    next="\${place:+$place }\${words[i]}"
    case $next in
      ${quotedPaths(scopes).join('|')}) place=$next ;;
    esac
  done
  case "$place:\${words[CURRENT-1]}" in
${valueCases(scopes, '_files', (list) => `compadd -- ${list.map(shellQuote).join(' ')}`).join('\n')}
  esac
  case $place in
${lists.join('\n')}
  esac
  if [[ \${words[CURRENT]} == -* ]]; then
    _describe -o option options
  elif [[ -n $files ]]; then
    _files
  else
    _describe command commands
  fi
}
# When autoloaded from $fpath, this file is the body of the function.
if [[ \${funcstack[1]} == _raftkv ]]; then _raftkv "$@"; else compdef _raftkv raftkv; fi
`;
}

function fishScript(scopes: readonly CompletionScope[]): string {
  const lines = scopes.flatMap(({ path, words, options, takesFiles }) => {
    const start = `complete -c raftkv -n ${shellQuote(`__raftkv_at ${shellQuote(path)}`)}`;
    return [
      ...words.map(([word, description]) => `${start} -a ${shellQuote(word)} -d ${shellQuote(description)}`),
      ...options.map((option) => `${start} ${fishOption(option)} -d ${shellQuote(option.description)}`),
      ...(takesFiles ? [`${start} -F`] : []),
    ];
  });
  return `# Completion of raftkv for fish. In ~/.config/fish/config.fish:  raftkv completion fish | source
function __raftkv_at
  set -l place ''
  for word in (commandline -opc)[2..-1]
    set -l next (string trim -- "$place $word")
    if contains -- "$next" ${quotedPaths(scopes).join(' ')}
      set place "$next"
    end
  end
  test "$place" = "$argv[1]"
end
complete -c raftkv -f
${lines.join('\n')}
`;
}

function fishOption(option: Option): string {
  const { short, long = '' } = option;
  const value = valueCompletionOf(option);
  const names = `-l ${long.replace(/^--/, '')}${short === undefined ? '' : ` -s ${short.slice(1)}`}`;
  if (value === null) return names;
  if (value === 'files') return `${names} -r -F`;
  return value === 'other' ? `${names} -x` : `${names} -x -a ${joinAndQuote(value)}`;
}
