import { expirySeconds, type PortableItem } from '../../files/export-format.ts';

/** The form in which `raftkv import` passes items through its temporary files. */

/** The value stays in base64 until it is sent, and the expiration time is in whole seconds. */
export interface PackedItem extends Omit<PortableItem, 'value'> {
  readonly valueBase64: string;
}

export function packItem({ key, value, flags, expiresAtMs }: PortableItem): PackedItem {
  return { key, valueBase64: value.toString('base64'), flags, expiresAtMs: expirySeconds(expiresAtMs) * 1000 };
}

export function valueBytesOf({ valueBase64 }: PackedItem): number {
  return Buffer.byteLength(valueBase64, 'base64');
}

/** Serializes an item without its key. Items that import identically have the same text. */
export function formatContents({ valueBase64, flags, expiresAtMs }: PackedItem): string {
  return `${flags} ${expiresAtMs} ${valueBase64}`;
}

export function parseContents(key: string, contents: string): PackedItem {
  const [flags, expiresAtMs, valueBase64 = ''] = contents.split(' ');
  return { key, valueBase64, flags: Number(flags), expiresAtMs: Number(expiresAtMs) };
}
