import { useMemo, useState } from 'preact/hooks';
import { bytesText } from '../../base/format.ts';
import type { Bytes } from '../store/bytes.ts';
import { type Draft, fromEditable, toEditable } from '../store/draft.ts';
import { formatJson, hexDump, isBinary, isJsonContainer } from '../store/formatting.ts';

export interface FieldProps {
  readonly draft: Draft;
  readonly edit: (fields: Partial<Draft>) => void;
  readonly isReadOnly: boolean;
}

/** Laying out a much longer text freezes the tab, so that happens only on request. */
const PREVIEW_LENGTH = 32 * 1024;
const HEX_DUMP_BYTES = 4096;
const ROWS_MIN = 3;
const ROWS_MAX = 16;

const NOTATION_HINTS = {
  lf: '',
  crlf: 'Lines end in CRLF, and are saved that way.',
  escaped: 'This value has unprintable bytes: \\xNN stands for a byte, and \\\\ for a backslash.',
};

export function ValueField({ draft: { text, notation, base }, edit, isReadOnly }: FieldProps) {
  const wasJson = useMemo(() => isJsonContainer(base?.value ?? ''), [base]);
  const breaksJson = useMemo(
    () => wasJson && !isJsonContainer(fromEditable({ text, notation })),
    [wasJson, text, notation],
  );
  return (
    <div>
      <TextBox label="Value" text={text} onInput={isReadOnly ? null : (typed) => edit({ text: typed })} />
      <small>
        {NOTATION_HINTS[notation]} {text.endsWith(' ') && 'The value ends in a space.'}
      </small>{' '}
      {breaksJson && <small class="danger">This is no longer a valid JSON object or array.</small>}
    </div>
  );
}

export function StoredValue({ value }: { value: Bytes }) {
  const { text } = useMemo(() => toEditable(value), [value]);
  return <TextBox label="Stored version" text={text} onInput={null} />;
}

function TextBox({ label, text, onInput }: { label: string; text: string; onInput: ((text: string) => void) | null }) {
  const [showsAll, setShowsAll] = useState(false);
  const isCut = !showsAll && text.length > PREVIEW_LENGTH;
  const type = (typed: string) => {
    setShowsAll(true);
    onInput?.(typed);
  };
  const rows = Math.max(ROWS_MIN, text.split('\n', ROWS_MAX).length);
  return (
    <>
      <label>
        {label}
        <textarea
          value={isCut ? text.slice(0, PREVIEW_LENGTH) : text}
          rows={rows}
          readOnly={isCut || onInput === null}
          autocapitalize="off"
          autocomplete="off"
          spellcheck={false}
          onInput={({ currentTarget }) => type(currentTarget.value)}
        />
      </label>
      {isCut && (
        <p class="note">
          This is a read-only preview of a large value.{' '}
          <button type="button" onClick={() => setShowsAll(true)}>
            Show all
          </button>
        </p>
      )}
    </>
  );
}

export function FormattedValue({ draft }: { draft: Draft }) {
  const formatted = useMemo(() => format(draft), [draft]);
  return (
    formatted && (
      <figure>
        <figcaption>{formatted.caption}</figcaption>
        <pre>{formatted.text}</pre>
      </figure>
    )
  );
}

function format(draft: Draft): { caption: string; text: string } | null {
  const value = fromEditable(draft);
  if (isBinary(value)) {
    const caption = value.length > HEX_DUMP_BYTES ? `Hex dump of the first ${bytesText(HEX_DUMP_BYTES)}` : 'Hex dump';
    return { caption, text: hexDump(value.slice(0, HEX_DUMP_BYTES)) };
  }
  const json = formatJson(value);
  if (json === null) return null;
  const { text } = toEditable(json);
  if (text === draft.text.trim()) return null;
  const caption = text.length > PREVIEW_LENGTH ? 'Formatted JSON (truncated)' : 'Formatted JSON';
  return { caption, text: text.slice(0, PREVIEW_LENGTH) };
}
