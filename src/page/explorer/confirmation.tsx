import type { ComponentChildren } from 'preact';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { keyText } from '../store/bytes.ts';
import type { Lock } from '../store/reads.ts';
import type { Writer } from './use-writer.ts';

interface Props {
  readonly title: string;
  readonly action: string;
  readonly children: ComponentChildren;
  readonly onConfirm: () => void;
  readonly onClose: () => void;
}

export function Confirmation({ title, action, children, onConfirm, onClose }: Props) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const close = () => dialog.current?.close();
  const confirm = () => {
    close();
    onConfirm();
  };
  return (
    <dialog ref={dialog} aria-labelledby="question" onClose={onClose}>
      <h2 id="question">{title}</h2>
      {children}
      <div class="actions">
        <button type="button" onClick={close}>
          Cancel
        </button>
        <button type="button" class="primary danger" onClick={confirm}>
          {action}
        </button>
      </div>
    </dialog>
  );
}

/** `lock` must be the one that the user clicked, not the latest one, which may belong to the next holder. */
export function BreakLock({
  lock,
  writer,
  onClose,
}: {
  lock: Pick<Lock, 'key' | 'label' | 'token'>;
  writer: Writer;
  onClose: () => void;
}) {
  const { key, label, token } = lock;
  return (
    <Confirmation
      title={`Break ${keyText(key)}?`}
      action="Break lock"
      onConfirm={() => writer.breakLock(key, token)}
      onClose={onClose}
    >
      <p>
        It is held by <bdi>{keyText(label) || 'a client with no label'}</bdi>, with token {token}.
      </p>
      <p>
        The holder keeps working until it notices, so <strong>two clients may do the same work at once.</strong> Only
        writes that check the token are rejected. If you can, stop the holder first. This cannot be undone.
      </p>
    </Confirmation>
  );
}
