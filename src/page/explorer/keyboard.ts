import { useLayoutEffect } from 'preact/hooks';

/** The arrow keys move through the list of keys, Escape returns to it, and `/` goes to the search field. */
export function useListKeys(): void {
  useLayoutEffect(() => {
    addEventListener('keydown', onKeyDown);
    return () => removeEventListener('keydown', onKeyDown);
  }, []);
}

function onKeyDown(event: KeyboardEvent): void {
  const { key, target } = event;
  if (event.altKey || event.ctrlKey || event.metaKey || event.isComposing || event.defaultPrevented) return;
  if (!(target instanceof HTMLElement) || target.closest('dialog')) return;
  const rows = [...document.querySelectorAll<HTMLAnchorElement>('.rows a')];
  const current = rows.find((row) => row === target) ?? rows.find((row) => row.matches('[aria-current=true]'));
  if (key === 'Escape' && !target.closest('.listing')) (current ?? rows[0])?.focus();
  if (target.closest('.editor')) return;
  if (key === '/' && !target.matches('input')) {
    event.preventDefault();
    const search = document.querySelector<HTMLInputElement>('[type=search]');
    search?.focus();
    search?.select();
  }
  if (key !== 'ArrowDown' && key !== 'ArrowUp') return;
  const ordered = current && key === 'ArrowUp' ? rows.reverse() : rows;
  // A row that is gone has no address.
  const row = ordered.slice(current ? ordered.indexOf(current) + 1 : 0).find(({ href }) => href !== '');
  if (row === undefined) return;
  event.preventDefault();
  row.focus();
  if (!row.matches('.folder')) location.replace(row.hash);
}
