import { countText } from '../../base/format.ts';
import { keyText } from '../store/bytes.ts';
import { ttlText } from '../store/formatting.ts';
import { covers } from '../store/identity.ts';
import type { Lock } from '../store/reads.ts';
import { linkTo, routeOfKey } from '../store/route.ts';
import { Button } from './button.tsx';
import type { PageProps } from './props.ts';

const COLUMNS = ['Lock', 'Holder', 'Waiters', 'Expires in', 'Token'];

export function LockTable({ route, identity, view, dispatch, locks }: PageProps & { locks: readonly Lock[] }) {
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
      <tbody>
        {locks.map((lock) => (
          <tr key={lock.key}>
            <th scope="row">
              <a href={linkTo(routeOfKey(route, lock.key))}>{keyText(lock.key)}</a>
            </th>
            <td class="holder">{keyText(lock.label) || <small>No label</small>}</td>
            <td data-label="Waiters">{countText(lock.waiters)}</td>
            <td data-label="Expires in">{ttlText(lock.ttl)}</td>
            <td data-label="Token">{lock.token}</td>
            <td>
              {covers(identity.grants.write, lock.key) && (
                <Button class="danger" disabled={view.isBusy} onClick={() => dispatch({ kind: 'break', ...lock })}>
                  Break
                </Button>
              )}
            </td>
          </tr>
        ))}
      </tbody>
    </table>
  );
}
