import type { RefObject } from 'preact';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { bytesText } from '../../base/format.ts';
import type { Draft } from '../editing/state.ts';
import type { FormView } from '../editing/view.ts';
import { TextEditor } from '../editor/text-editor.ts';
import { bytesOf, type Editable, fromEditable } from '../store/editable.ts';
import { hexDump, isBinary } from '../store/formatting.ts';
import { canFormatJson, isJsonContainer } from '../store/json.ts';
import { Button } from './button.tsx';
import type { Dispatch } from './use-editing.ts';
import { useSettled } from './use-settled.ts';

export interface FieldProps {
  readonly form: FormView;
  readonly edit: (draft: Draft) => void;
  readonly isReadOnly: boolean;
}

interface ValueProps extends FieldProps {
  readonly dispatch: Dispatch;
  /** Receives the editor. */
  readonly editor: RefObject<TextEditor | null>;
}

/** Enough to recognize a format by its header. */
const HEX_DUMP_BYTES = 4096;

/** Longer text takes too long to parse at every keystroke. */
const UNSETTLED_CHARACTERS_MAX = 64 * 1024;

const NOTATION_HINTS = {
  lf: '',
  crlf: 'Lines end in CRLF, and are saved that way.',
  escaped: 'In this value, \\xNN stands for a byte.',
};

export function ValueField(props: ValueProps) {
  const { form, dispatch } = props;
  const { value } = form;
  const settled = useSettled(value);
  const isFormatted = !!value.formattedFrom;
  const canFormat = useMemo(() => !!settled.formattedFrom || isJson(settled, canFormatJson), [settled]);
  const { host, error, refusal, isTyping } = useEditor(props, settled);
  const setFocus = (isFocused: boolean) => dispatch({ kind: 'focus', isFocused });
  // Not every browser reports that a removed element has lost the focus.
  useLayoutEffect(() => () => setFocus(false), []);
  const hints = [
    isFormatted && 'JSON is shown formatted, and stored on one line with its own spacing.',
    NOTATION_HINTS[value.notation],
    value.hasBom && 'Its byte order mark is kept.',
    value.text.endsWith(' ') && 'The value ends in a space.',
    !!form.base?.flags && `Flags ${form.base.flags} say that a client library has encoded this value.`,
  ];
  const warning = [
    refusal && `The file was not inserted. ${refusal}`,
    error,
    form.isPaused && 'A newer value is stored. It appears when you leave this field.',
  ]
    .filter(Boolean)
    .join(' ');
  return (
    <>
      <div class="value">
        <div ref={host} class="code" onFocusIn={() => setFocus(true)} onFocusOut={() => setFocus(false)} />
        <footer>
          <small class={warning ? 'danger' : ''} aria-live="polite">
            {warning || hints.filter(Boolean).join(' ')}
          </small>
          {(isFormatted || canFormat) && (
            <Button
              aria-pressed={isFormatted}
              disabled={isTyping ? !canToggleAtOnce(value) : isFormatted && error !== ''}
              onClick={() => dispatch({ kind: 'format', formatsJson: !isFormatted })}
            >
              Formatted
            </Button>
          )}
        </footer>
      </div>
      {settled.notation === 'escaped' && !settled.formattedFrom && <HexDump value={settled} />}
    </>
  );
}

/** Keeps an editor in step with the form. Only the `settled` text is checked for errors. */
function useEditor({ form: { value, baseText }, edit, isReadOnly, editor }: ValueProps, settled: Editable) {
  const host = useRef<HTMLDivElement>(null);
  const latestEdit = useRef(edit);
  latestEdit.current = edit;
  const lastTyped = useRef<Editable | null>(null);
  const wasJson = useMemo(() => isJson(baseText), [baseText]);
  const isValid = useMemo(() => isJson(settled), [settled]);
  const expectsJson = wasJson || isValid || /^\s*\{\s*"/.test(settled.text);
  const [error, setError] = useState('');
  const [refusal, setRefusal] = useState<string | null>(null);
  useLayoutEffect(() => {
    const onInput = (typed: Editable) => {
      lastTyped.current = typed;
      latestEdit.current({ value: typed });
    };
    editor.current = host.current && new TextEditor(host.current, onInput, setRefusal);
    return () => editor.current?.destroy();
  }, []);
  useLayoutEffect(() => {
    setRefusal(null);
    editor.current?.show(value);
  }, [value]);
  useLayoutEffect(() => editor.current?.configure(expectsJson, isReadOnly), [expectsJson, isReadOnly]);
  useLayoutEffect(() => {
    if (isValid || !expectsJson) return setError('');
    const place = editor.current?.markError();
    const where = place ? `: see line ${place.line}, column ${place.column}` : '';
    setError(
      `This is ${wasJson ? 'no longer' : 'not'} a valid JSON object or array${where}. Saving stores it as shown.`,
    );
    return () => editor.current?.clearError();
  }, [settled]);
  return { host, error, refusal, isTyping: value === lastTyped.current && value !== settled };
}

/** Converting a large binary value is slow, so the first character is checked before. */
const isJson = (value: Editable, test = isJsonContainer) => /^\s*[[{]/.test(value.text) && test(bytesOf(value));

/** Whether text that has not settled yet is known to allow switching the formatting. */
const canToggleAtOnce = (value: Editable) =>
  value.text.length <= UNSETTLED_CHARACTERS_MAX && isJson(value, value.formattedFrom ? isJsonContainer : canFormatJson);

function HexDump({ value }: { value: Editable }) {
  // No byte takes more characters than its escape.
  const text = value.text.slice(0, (HEX_DUMP_BYTES + 1) * '\\xNN'.length);
  const bytes = useMemo(() => fromEditable({ ...value, text }), [text]);
  const dump = useMemo(() => isBinary(bytes) && hexDump(bytes.slice(0, HEX_DUMP_BYTES)), [bytes]);
  if (!dump) return null;
  return (
    <figure>
      <figcaption>Hex dump{bytes.length > HEX_DUMP_BYTES && ` of the first ${bytesText(HEX_DUMP_BYTES)}`}</figcaption>
      <pre>{dump}</pre>
    </figure>
  );
}
