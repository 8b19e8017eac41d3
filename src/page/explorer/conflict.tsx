import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { FormView } from '../editing/view.ts';
import { type Comparison, comparableText, compare } from '../editor/comparison.ts';
import { DifferenceView } from '../editor/difference.ts';
import type { Bytes } from '../store/bytes.ts';
import type { Editable } from '../store/editable.ts';
import { Button } from './button.tsx';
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
  isBusy,
  overwrite,
}: {
  form: FormView;
  isBusy: boolean;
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
      <Button class="writes" disabled={isBusy} onClick={overwrite}>
        {stored ? 'Overwrite' : 'Recreate'} with my version
      </Button>
      {stored &&
        draft.value &&
        (wantsDifference || stored.size <= UNASKED_DIFFERENCE_BYTES_MAX ? (
          <Difference stored={stored.value} mine={draft.value} />
        ) : (
          <Button onClick={() => setWantsDifference(true)}>Show the difference</Button>
        ))}
    </div>
  );
}

function Difference({ stored, mine }: { stored: Bytes; mine: Editable }) {
  const { text, formattedFrom } = useSettled(mine);
  const storedText = useMemo(() => attempt(() => comparableText(stored, !!formattedFrom)), [stored, formattedFrom]);
  const comparison = useMemo(
    () => (typeof storedText === 'string' ? attempt(() => compare(storedText, text)) : storedText),
    [storedText, text],
  );
  // A change to either text makes another comparison, which gets a new view.
  const [failedToDraw, setFailedToDraw] = useState<Comparison | null>(null);
  if (comparison === null) return <NoDifference reason="The difference is too large to show." />;
  if (comparison === FAILED || comparison === failedToDraw)
    return <NoDifference reason="The difference could not be shown because of an error in this page." />;
  return <MarkedText comparison={comparison} onFailure={() => setFailedToDraw(comparison)} />;
}

const FAILED = Symbol('failed');

/** An error during rendering would stop the updates of the whole form, with the unsaved edit in it. */
function attempt<T>(work: () => T): T | typeof FAILED {
  try {
    return work();
  } catch (error) {
    console.error(error);
    return FAILED;
  }
}

function NoDifference({ reason }: { reason: string }) {
  return (
    <figure>
      <figcaption>{reason} Your edit is kept. To read the stored version, open this item in another tab.</figcaption>
    </figure>
  );
}

function MarkedText({ comparison, onFailure }: { comparison: Comparison; onFailure: () => void }) {
  const host = useRef<HTMLDivElement>(null);
  const view = useRef<DifferenceView | null>(null);
  useLayoutEffect(() => {
    view.current = host.current && new DifferenceView(host.current);
    return () => view.current?.destroy();
  }, []);
  useLayoutEffect(() => view.current?.show(comparison, onFailure), [comparison]);
  return (
    <figure>
      <div ref={host} class="code" />
      <figcaption>
        <del>Stored version</del> <ins>Your version</ins>
      </figcaption>
    </figure>
  );
}
