import { useState } from 'preact/hooks';
import type { Bytes } from '../store/bytes.ts';
import { type Draft, isUnchanged } from '../store/draft.ts';

export type Drafts = ReturnType<typeof useDrafts>;

/**
 * Holds unsaved edits while the user looks at other keys. That of a new item has the empty key. They stay out of the
 * browser's storage, because values may be secrets.
 */
export function useDrafts() {
  const [byKey, setByKey] = useState<ReadonlyMap<Bytes, Draft>>(new Map());
  const discard = (key: Bytes) => setByKey((old) => new Map([...old].filter(([other]) => other !== key)));
  const set = (key: Bytes, draft: Draft) =>
    isUnchanged(draft) ? discard(key) : setByKey((old) => new Map(old).set(key, draft));
  return { byKey, set, discard };
}
