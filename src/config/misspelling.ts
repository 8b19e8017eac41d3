import { editDistance } from '../base/errors.ts';

/**
 * One letter turns a shorter name into another meaningful one: `TLS_CA` into `TLS_CN`, or `CLUSTER` into `CLUSTERS`.
 */
const TYPO_NAME_LENGTH_MIN = 8;

/**
 * Whether a variable can only have been meant as a setting's variable. Both names come without the common prefix.
 *
 * A match stops a node, so this is much stricter than `closestMatch`: applications and newer releases have variables
 * with similar names. The names may differ in case and punctuation, and in at most one letter.
 */
export function isMisspelling(name: string, settingName: string): boolean {
  const [written, intended] = [withoutPunctuation(name), withoutPunctuation(settingName)];
  if (written === intended) return true;
  // Another first letter or a number is deliberate, as in `OAUTH_FILE` and `DATA_DIR_2`.
  if (written[0] !== intended[0] || /\d/.test(written)) return false;
  return settingName.length >= TYPO_NAME_LENGTH_MIN && editDistance(written, intended) === 1;
}

function withoutPunctuation(name: string): string {
  return name.toUpperCase().replace(/[\s_.-]/g, '');
}
