import { countText, UNKNOWN_PLACEHOLDER } from '../../base/format.ts';
import { keyText } from '../store/bytes.ts';
import { ttlText } from '../store/formatting.ts';
import { covers } from '../store/identity.ts';
import { linkTo, routeOfKey } from '../store/route.ts';
import type { Row } from '../store/rows.ts';
import { Button } from './button.tsx';
import type { PageProps } from './props.ts';

const COLUMNS = ['Lock', 'Holder', 'Waiters', 'Expires in', 'Token'];
const ABSENCE_TEXTS = { gone: 'Gone: no longer held', onNextPage: 'On the next page' };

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

/** An absent lock keeps its cells and its button, so that the row keeps its height and the focus. */
function LockRow({ route, identity, view, dispatch, lock }: PageProps & { lock: Row & { kind: 'lock' } }) {
  const { key, label, token, absence } = lock;
  const holder = keyText(label);
  const ifListed = (text: string) => (absence ? UNKNOWN_PLACEHOLDER : text);
  return (
    <tr data-absence={absence}>
      <th scope="row">
        <a {...(absence !== 'gone' && { href: linkTo(routeOfKey(route, key)) })} tabIndex={0}>
          {keyText(key)}
        </a>
      </th>
      <td class="holder" title={absence ? undefined : holder}>
        {absence ? ABSENCE_TEXTS[absence] : holder || <small>No label</small>}
      </td>
      <td data-label="Waiters">{ifListed(countText(lock.waiters))}</td>
      <td data-label="Expires in">{ifListed(ttlText(lock.ttl))}</td>
      <td data-label="Token">{ifListed(token)}</td>
      <td>
        {covers(identity.grants.write, key) && (
          <Button
            class="danger"
            disabled={view.isBusy || absence !== undefined}
            onClick={() => dispatch({ kind: 'break', key, label, token })}
          >
            Break
          </Button>
        )}
      </td>
    </tr>
  );
}
