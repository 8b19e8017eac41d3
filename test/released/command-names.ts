import type { Argument, Command, Option } from 'commander';
import { type Facts, type Names, rangeFact } from './names.ts';

/** Returns every command that the help shows, with the options that it accepts and the number of its arguments. */
export function namesOfCommands(program: Command): Names {
  return Object.fromEntries(placesOf(program, program.name()));
}

function placesOf(command: Command, path: string): [string, Facts][] {
  const help = command.createHelp();
  const options = command.options;
  const needed = options.filter(({ mandatory }) => mandatory).map(({ long }) => `needs ${long}`);
  const facts: Facts = {
    arguments: [argumentCount(command.registeredArguments), ...needed, ...command.registeredArguments.flatMap(choices)],
    ...Object.fromEntries(options.map((option) => [option.long ?? option.flags, factsOf(option)])),
  };
  const subcommands = help.visibleCommands(command);
  return [[path, facts], ...subcommands.flatMap((each) => placesOf(each, `${path} ${each.name()}`))];
}

function argumentCount(list: readonly Argument[]): string {
  const isMany = list.some(({ variadic }) => variadic);
  return rangeFact(list.filter(({ required }) => required).length, isMany ? Number.POSITIVE_INFINITY : list.length);
}

function factsOf(option: Option): string[] {
  const { short, required, optional, envVar, defaultValue, defaultValueDescription } = option;
  // Every flag is off unless it is given.
  const hasDefault = defaultValue !== undefined && typeof defaultValue !== 'boolean';
  return [
    ...(required || optional ? ['with a value'] : []),
    ...(required ? [] : ['without a value']),
    ...(hasDefault ? [`by default ${defaultValueDescription ?? defaultValue}`] : []),
    ...(short === undefined ? [] : [`short ${short}`]),
    ...(envVar === undefined ? [] : [`from ${envVar}`]),
    ...choices(option),
  ];
}

function choices({ argChoices = [] }: Pick<Option | Argument, 'argChoices'>): string[] {
  return argChoices.map((choice) => `takes ${choice}`);
}
