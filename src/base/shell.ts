import { thisPlatform } from './platform.ts';

/** Quotes `text` as a single shell argument, for commands that users copy from a message. */
export function shellQuote(text: string): string {
  if (thisPlatform.shell === 'powershell') return powerShellQuote(text);
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** Uses double quotes, which cmd.exe also understands. PowerShell treats typographic quotes like straight ones. */
export function powerShellQuote(text: string): string {
  // PowerShell would remove a bare `--`.
  if (/^[\w+=:./-]+$/.test(text) && text !== '--') return text;
  const escaped = text
    .replaceAll('"', '""')
    .replace(/[`$“”„]/g, '`$&')
    .replace(/[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}]/gu, (control) => `$([char]${control.charCodeAt(0)})`);
  return `"${escaped}"`;
}
