import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { FormView } from '../editing/view.ts';
import { DifferenceView } from '../editor/difference.ts';
import type { Bytes } from '../store/bytes.ts';
import { type Editable, toEditable } from '../store/editable.ts';
import { useSettled } from './use-settled.ts';

const WARNINGS = {
  value: 'This item has changed since you started editing.',
  ttl: 'The expiration has changed since you started editing.',
  flags: 'The flags have changed since you started editing.',
  created: 'Another client has created this item.',
  missing: 'This item was deleted or has expired.',
};

/** Laying out a much longer difference would interrupt typing, so that happens only on request. */
const UNASKED_DIFFERENCE_BYTES_MAX = 128 * 1024;

export function Conflict({
  form: { conflict, stored, base, draft },
  overwrite,
}: {
  form: FormView;
  overwrite: () => void;
}) {
  const [wantsDifference, setWantsDifference] = useState(false);
  if (conflict === null) return null;
  const needsTtl = !stored && base?.ttl !== null && draft.ttl === undefined;
  return (
    <div class="problem">
      <p role="alert">
        <strong>{WARNINGS[conflict]}</strong> {needsTtl && 'To recreate it, choose an expiration below.'}
        {stored && !draft.value && 'Its value is kept either way.'}
      </p>
      <button type="button" onClick={overwrite}>
        {stored ? 'Overwrite' : 'Recreate'} with my version
      </button>
      {stored &&
        draft.value &&
        (wantsDifference || stored.size <= UNASKED_DIFFERENCE_BYTES_MAX ? (
          <Difference stored={stored.value} mine={draft.value} />
        ) : (
          <button type="button" onClick={() => setWantsDifference(true)}>
            Show the difference
          </button>
        ))}
    </div>
  );
}

function Difference({ stored, mine }: { stored: Bytes; mine: Editable }) {
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<DifferenceView | null>(null);
  const { text, formattedFrom } = useSettled(mine);
  const storedText = useMemo(() => toEditable(stored, !!formattedFrom).text, [stored, formattedFrom]);
  useLayoutEffect(() => {
    view.current = host.current && new DifferenceView(host.current);
    return () => view.current?.destroy();
  }, []);
  useLayoutEffect(() => view.current?.show(storedText, text), [storedText, text]);
  return (
    <figure>
      <div ref={host} class="code" />
      <figcaption>
        <del>Stored version</del> <ins>Your version</ins>
      </figcaption>
    </figure>
  );
}
