import { writeFileSync } from 'node:fs';
import { absolutePath, GENERATED_PAGES } from './pages.ts';

/** `npm run docs`: updates every file that is generated from the source. */

for (const { path, render } of GENERATED_PAGES) {
  writeFileSync(absolutePath(path), await render());
  console.log(`Wrote ${path}`);
}
