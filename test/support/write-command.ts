import type { Op } from '../../src/kv/operations/operations.ts';
import { WriteCommand } from '../../src/kv/operations/operations.ts';

/** Builds a command with its own buffer. The key and value are latin1. */
export function commandOf(
  op: Op,
  key: string,
  value = '',
  { flags = 0, exptimeSeconds = 0, high = 0, low = 0 } = {},
): WriteCommand {
  const source = Buffer.from(`<${key}|${value}>`, 'latin1');
  const valueStart = key.length + 2;
  const command = new WriteCommand().begin(op, source, 1, 1 + key.length);
  return command.setStorageFields(flags, exptimeSeconds, valueStart, valueStart + value.length).setArg(high, low);
}
