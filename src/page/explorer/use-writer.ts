import { useRef, useState } from 'preact/hooks';
import { type Bytes, keyText } from '../store/bytes.ts';
import { type Change, deleteOperations, inverseOf, operationsOf, resultOf } from '../store/changes.ts';
import { commit, type Outcome } from '../store/commit.ts';
import type { Item } from '../store/reads.ts';
import { send } from './send.ts';

/** Sends one write at a time, and reports what is known about its outcome. */

interface Notice {
  readonly tone: 'pending' | 'done' | 'failed';
  readonly text: string;
  readonly action?: { readonly name: string; readonly run: () => void };
}

export type Writer = ReturnType<typeof useWriter>;

export function useWriter() {
  const [notice, setNotice] = useState<Notice | null>(null);
  /** `revision` counts finished writes. `written` stands in for the item until it has been read again. */
  const [latest, setLatest] = useState<{ revision: number; written?: { key: Bytes; item: Item | null } }>({
    revision: 0,
  });
  const isSending = useRef(false);
  const refresh = () => setLatest(({ revision }) => ({ revision: revision + 1 }));

  /** Returns the CAS value of the transaction, or null unless it is known to have been applied. */
  async function write(key: Bytes, operations: readonly object[], conflict: string): Promise<string | null> {
    if (isSending.current) return null;
    isSending.current = true;
    const sending = new AbortController();
    const action = { name: 'Stop waiting', run: () => sending.abort() };
    setNotice({ tone: 'pending', text: `Writing ${keyText(key)}…` });
    const outcome = await commit(send, operations, sending.signal, (why) => {
      const text = `The write to ${keyText(key)} is not confirmed yet. The page keeps resending it, and it applies at most once. Last attempt: ${why}`;
      setNotice({ tone: 'pending', text, action });
    });
    isSending.current = false;
    refresh();
    if (outcome.kind === 'applied') return outcome.cas;
    setNotice({ tone: 'failed', text: failureText(outcome, key, conflict) });
    return null;
  }

  async function apply(change: Change, isUndo = false): Promise<boolean> {
    const { key, before, after } = change;
    const conflict = `${keyText(key)} ${before === null ? 'already exists' : 'has changed in the meantime'}.`;
    const cas = await write(key, operationsOf(change), conflict);
    if (cas === null) return false;
    const item = resultOf(change, cas, Date.now());
    setLatest(({ revision }) => ({ revision, written: { key, item } }));
    const verb = isUndo ? 'Undid the change to' : after === null ? 'Deleted' : 'Saved';
    const action = { name: 'Undo', run: () => undo(change, item) };
    setNotice({ tone: 'done', text: `${verb} ${keyText(key)}.`, ...(!isUndo && { action }) });
    return true;
  }

  function undo(change: Change, result: Item | null): void {
    const inverse = inverseOf(change, result, Date.now());
    if (inverse !== null) void apply(inverse, true);
    else setNotice({ tone: 'failed', text: 'Nothing was changed. The previous version would have expired by now.' });
  }

  /** There is no undo, because a restored lock would have a token that its holder does not know. */
  async function breakLock(key: Bytes, token: string): Promise<void> {
    const cas = await write(key, deleteOperations(key, token), `That holder no longer has ${keyText(key)}.`);
    if (cas !== null) setNotice({ tone: 'done', text: `Broke the lock ${keyText(key)}.` });
  }

  const dismiss = () => setNotice(null);
  return { ...latest, notice, isBusy: notice?.tone === 'pending', apply, breakLock, refresh, dismiss };
}

function failureText(outcome: Exclude<Outcome, { kind: 'applied' }>, key: Bytes, conflict: string): string {
  switch (outcome.kind) {
    case 'conflict':
      return `Nothing was changed. ${conflict}`;
    case 'refused':
      return `The write was refused. ${outcome.why}`;
    case 'unknown':
      return `The outcome is unknown: the write to ${keyText(key)} may have been applied, or may still be. Check with raftkv changes.`;
  }
}
