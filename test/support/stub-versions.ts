import { onTestFinished } from 'vitest';
import { supportedVersions } from '../../src/base/versions.ts';

/** Makes the code report and support the format versions of another release, until the end of the current test. */
export function stubSupportedVersions(other: typeof supportedVersions): void {
  const own = { ...supportedVersions };
  Object.assign(supportedVersions, other);
  onTestFinished(() => void Object.assign(supportedVersions, own));
}
