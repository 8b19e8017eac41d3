import type { View } from '../editing/view.ts';
import type { Route } from '../store/route.ts';
import type { Connection } from './use-connection.ts';
import type { Dispatch } from './use-editing.ts';

/** What the parts of the page are rendered from. */
export interface PageProps extends Connection {
  readonly route: Route;
  readonly view: View;
  readonly dispatch: Dispatch;
}
