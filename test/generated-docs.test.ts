import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { replaceSections, table } from '../scripts/docs/markdown.ts';
import { absolutePath, GENERATED_PAGES } from '../scripts/docs/pages.ts';

describe('the generated reference', () => {
  it.each(GENERATED_PAGES)('$path is up to date (if not, run `npm run docs`)', async ({ path, render }) => {
    expect(readFileSync(absolutePath(path), 'utf8')).toBe(await render());
  });

  it('replaces only the marked section', () => {
    const page = (text: string) => `before\n<!-- generated: a -->\n\n${text}\n\n<!-- end generated -->\nafter\n`;
    expect(replaceSections(page('old'), { a: 'new $&' })).toBe(page('new $&'));
  });

  it('fails if a marker was removed', () => {
    expect(() => replaceSections('text', { a: 'new' })).toThrow('<!-- generated: a -->');
  });

  it('escapes pipes and HTML in table cells', () => {
    expect(table(['A'], [['`<a> | b` <c>']])).toBe('| A |\n| --- |\n| `<a> \\| b` &lt;c> |');
  });
});
