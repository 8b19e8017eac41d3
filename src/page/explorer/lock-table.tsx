import { countText, UNKNOWN_PLACEHOLDER } from '../../base/format.ts';
import { keyText } from '../store/bytes.ts';
import { ttlText } from '../store/formatting.ts';
import { covers } from '../store/identity.ts';
import { linkTo, routeOfKey } from '../store/route.ts';
import { hasOutgrown, type Row } from '../store/rows.ts';
import { Button } from './button.tsx';
import type { PageProps } from './props.ts';

const COLUMNS = ['Lock', 'Holder', 'Waiters', 'Expires in', 'Token'];

export function LockTable({ rows, ...props }: PageProps & { rows: readonly Row[] }) {
  return (
    <table>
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
      <tbody>{rows.map((row) => row.kind === 'lock' && <LockRow key={row.key} {...props} lock={row} />)}</tbody>
    </table>
  );
}

/** A lock that is gone keeps its cells and its button, so that the row keeps its height and the focus. */
function LockRow({ route, identity, view, dispatch, lock }: PageProps & { lock: Row & { kind: 'lock' } }) {
  const { key, label, token, isGone = false } = lock;
  const holder = keyText(label);
  const ifListed = (text: string) => (isGone ? UNKNOWN_PLACEHOLDER : text);
  return (
    <tr data-gone={lock.isGone}>
      <th scope="row">
        <a {...(!isGone && { href: linkTo(routeOfKey(route, key)) })} tabIndex={0}>
          {keyText(key)}
        </a>
      </th>
      <td class="holder" title={isGone ? undefined : holder}>
        <div data-sizing={keyText(lock.sizingLabel)}>
          <div class={!isGone && hasOutgrown(lock) ? 'outgrown' : undefined}>
            <bdi>{isGone ? 'Gone' : holder || <small>No label</small>}</bdi>
          </div>
        </div>
      </td>
      <td data-label="Waiters">{ifListed(countText(lock.waiters))}</td>
      <td data-label="Expires in">{ifListed(ttlText(lock.ttl))}</td>
      <td data-label="Token">{ifListed(token)}</td>
      <td>
        {covers(identity.grants.write, key) && (
          <Button
            class="danger"
            disabled={view.isBusy || isGone}
            onClick={() => dispatch({ kind: 'break', key, label, token })}
          >
            Break
          </Button>
        )}
      </td>
    </tr>
  );
}
