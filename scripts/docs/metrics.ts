/** Rewrites docs/reference/metrics.md. Run `npx tsx scripts/docs/metrics.ts` after changing a metric. */
import { writeFileSync } from 'node:fs';
import { METRICS_PAGE, renderMetricsPage } from './metrics-page.ts';

writeFileSync(METRICS_PAGE, await renderMetricsPage());
