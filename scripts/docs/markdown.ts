/** Markdown helpers for the generated parts of the reference pages. */

export const code = (text: string) => `\`${text}\``;

/** Escapes `<` outside code spans, where it would start an HTML tag. */
export function escapeHtml(text: string): string {
  return text.replace(/`[^`]*`|</g, (match) => (match === '<' ? '&lt;' : match));
}

export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const formatRow = (cells: readonly string[]) =>
    `| ${cells.map((cell) => escapeHtml(cell).replaceAll('|', '\\|')).join(' | ')} |`;
  return [header, header.map(() => '---'), ...rows].map(formatRow).join('\n');
}

/**
 * Replaces the text between each pair of `<!-- generated: NAME -->` and `<!-- end generated -->` markers.
 * @throws Error if the page has no markers for one of the sections
 */
export function replaceSections(page: string, sections: Readonly<Record<string, string>>): string {
  let text = page;
  for (const [name, content] of Object.entries(sections)) {
    const marker = `<!-- generated: ${name} -->`;
    const start = text.indexOf(marker);
    const end = text.indexOf('<!-- end generated -->', start);
    if (start < 0 || end < 0) throw new Error(`the page has no section marked ${marker}`);
    text = `${text.slice(0, start)}${marker}\n\n${content}\n\n${text.slice(end)}`;
  }
  return text;
}
