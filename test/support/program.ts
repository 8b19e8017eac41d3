import { onTestFinished } from 'vitest';
import { supportedVersions } from '../../src/base/versions.ts';

/** Until the end of this test, the code speaks and knows what another program does. */
export function playProgram(other: typeof supportedVersions): void {
  const own = { ...supportedVersions };
  Object.assign(supportedVersions, other);
  onTestFinished(() => void Object.assign(supportedVersions, own));
}
