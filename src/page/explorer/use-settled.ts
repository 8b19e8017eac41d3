import { useEffect, useState } from 'preact/hooks';

/** Longer than the time between two keystrokes, and shorter than that between two polls. */
const PAUSE_MS = 400;

/** Returns `value` as of the last pause in its changes, for work that is too slow for every keystroke. */
export function useSettled<T>(value: T): T {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), PAUSE_MS);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}
