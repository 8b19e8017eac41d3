import type { ClusterView } from '../../server/feed/types.ts';
import { dataPageUrl } from '../model/data-link.ts';
import { requireElement } from './elements.ts';

/** Links to the data page, or to the hint on how to turn it on. */
export function showDataLink(view: ClusterView): void {
  const url = dataPageUrl(view, location.hostname);
  const link = requireElement('data-link');
  link.setAttribute('href', url ?? '#enable-http');
  link.hidden = false;
  requireElement('enable-http').hidden = url !== null;
}
