import { useState } from 'preact/hooks';
import { countText, durationText } from '../../base/format.ts';
import { keyText } from '../store/bytes.ts';
import type { Lock } from '../store/reads.ts';
import { linkTo, type Route, routeOfKey } from '../store/route.ts';
import { BreakLock } from './confirmation.tsx';
import type { Writer } from './use-writer.ts';

const COLUMNS = ['Lock', 'Holder', 'Waiters', 'Expires in', 'Token'];

export function LockTable({ route, locks, writer }: { route: Route; locks: readonly Lock[]; writer: Writer }) {
  const [toBreak, setToBreak] = useState<Lock | null>(null);
  return (
    <>
      {locks.length === 0 && <p class="note">No locks are held{route.prefix && ' under this prefix'}.</p>}
      <table hidden={locks.length === 0}>
        <thead>
          <tr>
            {COLUMNS.map((name) => (
              <th key={name} scope="col">
                {name}
              </th>
            ))}
            <td />
          </tr>
        </thead>
        <tbody>
          {locks.map((lock) => (
            <tr key={lock.key}>
              <th scope="row">
                <a href={linkTo(routeOfKey(route, lock.key))}>{keyText(lock.key)}</a>
              </th>
              <td class="holder">{keyText(lock.label) || <small>No label</small>}</td>
              <td data-label="Waiters">{countText(lock.waiters)}</td>
              <td data-label="Expires in">{durationText(lock.ttl)}</td>
              <td data-label="Token">{lock.token}</td>
              <td>
                <button type="button" class="danger" disabled={writer.isBusy} onClick={() => setToBreak(lock)}>
                  Break
                </button>
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {toBreak && <BreakLock lock={toBreak} writer={writer} onClose={() => setToBreak(null)} />}
    </>
  );
}
