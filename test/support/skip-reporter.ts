import type { Reporter, TestCase, TestModule, TestRunEndReason, Vitest } from 'vitest/node';

/** Explains the skipped tests below vitest's summary, which counts the long tests that `npm test` leaves out as skipped. */
export default class SkipReporter implements Reporter {
  #isEnabled = false;

  onInit({ config }: Vitest): void {
    // `-t` skips tests too.
    this.#isEnabled = config.tagsFilter?.join() === 'not long' && config.testNamePattern === undefined;
  }

  onTestRunEnd(files: readonly TestModule[], _errors: unknown, reason: TestRunEndReason): void {
    // So does a failed hook or an interruption.
    if (!this.#isEnabled || reason !== 'passed') return;
    const longCount = files.flatMap(skipsOf).filter(isLong).length;
    if (longCount > 0) console.log(`Skipped on purpose: ${longCount} tagged as long. \`npm run test:long\` runs them.`);

    // A file whose cases come from missing data has no tests at all.
    const incomplete = files.filter((file) => !skipsOf(file).every(isLong) || file.children.allTests().next().done);
    if (incomplete.length === 0) return;
    console.log('Skipped for lack of a program, privilege, OS feature or outside data (see test/README.md):');
    for (const file of incomplete)
      console.log(`  ${skipsOf(file).filter((test) => !isLong(test)).length || 'all'} in ${file.relativeModuleId}`);
  }
}

const skipsOf = (file: TestModule) => [...file.children.allTests('skipped')];
const isLong = (test: TestCase) => test.tags.includes('long');
