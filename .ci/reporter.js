import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/**
 * The vitest reporter of `.ci/run`. In the directory `$CI_REPORTS`, it writes this run's numbers of passed, failed and
 * skipped tests to `totals`, and appends to the lists `failures`, `skips` and `executed`.
 */

/** Keeps a large diff from pushing the other failures out of view. */
const FAILURE_CHARACTERS_MAX = 2000;

export default class Reporter {
  /** The reason in the `skipped: <reason>` warnings of each file, by its id. */
  #warnings = new Map();
  #leavesOutLongTests = false;

  onInit({ config }) {
    this.#leavesOutLongTests = config.tagsFilter?.includes('not long') ?? false;
  }

  onUserConsoleLog({ taskId, content }) {
    const reasons = content.match(/(?<=^skipped: ).*/gm) ?? [];
    if (reasons.length > 0) this.#warnings.set(taskId, [...(this.#warnings.get(taskId) ?? []), ...reasons]);
  }

  /** vitest explains failures only at the end of a run, which can take an hour. */
  onTestCaseResult(test) {
    const { state, errors } = test.result();
    if (state === 'failed') console.log(`FAILED ${describeFailure(nameOf(test), errors)}`);
  }

  onTestRunEnd(files, unhandledErrors) {
    const testsThat = (state) => files.flatMap(({ children }) => [...children.allTests(state)]);
    const suites = files.flatMap((file) => [file, ...file.children.allSuites()]);
    const failures = [
      ...testsThat('failed').map((test) => describeFailure(nameOf(test), test.result().errors)),
      ...suites.flatMap((suite) => suite.errors().map((error) => describeFailure(nameOf(suite), [error]))),
      ...unhandledErrors.map((error) => describeFailure('unhandled error', [error])),
    ];
    // vitest also reports the tests that `npm test` filters out as skipped, but a later step runs them.
    const skips = testsThat('skipped')
      .filter(({ tags }) => !(this.#leavesOutLongTests && tags.includes('long')))
      .map((test) => `${nameOf(test)} [${this.#reasonToSkip(test)}]\n`);
    const executed = [...testsThat('passed'), ...testsThat('failed')].map((test) => `${nameOf(test)}\n`);

    const path = (name) => join(process.env.CI_REPORTS, name);
    appendFileSync(path('failures'), failures.join(''));
    appendFileSync(path('skips'), skips.join(''));
    appendFileSync(path('executed'), executed.join(''));
    writeFileSync(path('totals'), `${testsThat('passed').length} ${failures.length} ${skips.length}\n`);
    printDurations(files);
  }

  #reasonToSkip(test) {
    const reasons = [conditionOf(test) ?? [], this.#warnings.get(test.module.id) ?? []].flat();
    return test.result().note ?? (reasons.join('; ') || 'no reason given');
  }
}

const nameOf = ({ module, fullName, relativeModuleId }) =>
  relativeModuleId ?? `${module.relativeModuleId}: ${fullName}`;

function describeFailure(name, errors) {
  // The stack of a timeout lacks its message.
  const text = errors
    .map(({ stack = '', message }) => (stack.includes(message) ? stack : `${message}\n${stack}`))
    .join('\n');
  return `${name}\n${text.slice(0, FAILURE_CHARACTERS_MAX)}\n`;
}

/** Returns the source of the `skipIf` or `runIf` around a test or suite, because vitest records no reason for them. */
function conditionOf({ type, module, location, parent }) {
  if (type === 'module') return undefined;
  const lines = readFileSync(module.moduleId, 'utf8').split('\n');
  const statement = lines.slice(0, location?.line ?? 0).findLast((line) => /^\s*(it|test|describe)\b/.test(line));
  return /\b(skipIf|runIf)\(.*?\)(?=\(|\.each|\.concurrent)/.exec(statement ?? '')?.[0] ?? conditionOf(parent);
}

function printDurations(files) {
  const secondsOf = (file) => (file.diagnostic().collectDuration + file.diagnostic().duration) / 1000;
  console.log('seconds per test file:');
  for (const file of files.toSorted((one, other) => secondsOf(other) - secondsOf(one)))
    console.log(secondsOf(file).toFixed(1).padStart(8), file.relativeModuleId);
}
