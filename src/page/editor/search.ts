import {
  closeSearchPanel,
  findNext,
  findPrevious,
  getSearchQuery,
  openSearchPanel,
  SearchQuery,
  search,
  setSearchQuery,
} from '@codemirror/search';
import type { Extension } from '@codemirror/state';
import { type Command, type EditorView, keymap, type Panel, runScopeHandlers } from '@codemirror/view';

/** Finds literal text in the editor. CodeMirror's own panel would interpret backslashes, and replace text too. */

export const SEARCH: Extension = [
  search({ literal: true, createPanel }),
  keymap.of([
    { key: 'Mod-f', run: openSearchPanel, scope: 'page' },
    { key: 'F3', run: findNext, shift: findPrevious, scope: 'page', preventDefault: true },
    { key: 'Mod-g', run: findNext, shift: findPrevious, scope: 'page', preventDefault: true },
    { key: 'Enter', run: findNext, shift: findPrevious, scope: 'search-field' },
    { key: 'Escape', run: closeSearchPanel, scope: 'editor search-panel' },
  ]),
];

/** Takes the search keys wherever the focus is, because the browser's own search sees only the lines on screen. */
export function onPageKeyDown(view: EditorView, event: KeyboardEvent): void {
  if (!document.querySelector('dialog[open]')) runKeys(view, event, 'page');
}

function runKeys(view: EditorView, event: KeyboardEvent, scope: string): void {
  if (!event.isComposing && runScopeHandlers(view, event, scope)) event.preventDefault();
}

function createPanel(view: EditorView): Panel {
  const input = Object.assign(document.createElement('input'), { placeholder: 'Find', spellcheck: false });
  input.setAttribute('aria-label', 'Find');
  input.setAttribute('autocapitalize', 'off');
  // CodeMirror's commands focus the element with this attribute.
  input.setAttribute('main-field', 'true');
  input.oninput = () =>
    view.dispatch({ effects: setSearchQuery.of(new SearchQuery({ search: input.value, literal: true })) });
  input.onkeydown = (event) => runKeys(view, event, 'search-field');
  const button = (textContent: string, command: Command) =>
    Object.assign(document.createElement('button'), {
      type: 'button',
      textContent,
      onclick: () => command(view),
    });
  const dom = Object.assign(document.createElement('div'), { className: 'cm-find' });
  dom.append(input, button('Previous', findPrevious), button('Next', findNext), button('Close', closeSearchPanel));
  dom.onkeydown = (event) => runKeys(view, event, 'search-panel');

  function update(): void {
    const query = getSearchQuery(view.state).search;
    if (input.value !== query) input.value = query;
  }

  function mount(): void {
    update();
    input.focus();
    input.select();
  }

  return { dom, mount, update };
}
