/**
 * Tells a regression from bad luck with a sign test. Between equal clients, a schedule is as likely to favor one as the
 * other, so a finding must recur much more often than its opposite.
 */
import { Random } from '../../support/random.ts';
import type { Interval, Program } from './program.ts';
import type { Findings } from './rule.ts';

/** Equal clients reach this score less than once in a thousand findings. */
const CONFIRMING_SCORE = 12;
/** What a schedule subtracts from the score if the reference is the one that is worse. */
const OPPOSITE_PENALTY = 3;
/** The search ends once a finding is clearly rarer than one in this many schedules. */
const SCHEDULES_PER_FINDING_MAX = 5;

/** How the candidate is worse than the reference under one schedule, and how the reference is worse. */
export type Contest = (schedule: number) => readonly [worse: Findings, better: Findings];

/** Returns the findings of the first schedule that further schedules confirm. */
export function confirmFindings(contest: Contest): Findings {
  const confirmed: Findings = new Map();
  for (const [name, finding] of contest(0)[0]) {
    let [count, score, schedules] = [1, 1, 1];
    while (score > 0 && score < CONFIRMING_SCORE && schedules < SCHEDULES_PER_FINDING_MAX * (score + 1)) {
      const [worse, better] = contest(schedules++);
      if (worse.has(name)) count++;
      score += worse.has(name) ? 1 : better.has(name) ? -OPPOSITE_PENALTY : 0;
    }
    if (score === CONFIRMING_SCORE) confirmed.set(name, `${finding} (under ${count} of ${schedules} schedules)`);
  }
  return confirmed;
}

/**
 * Varies what is a matter of chance, because the sign test needs independent schedules. Otherwise a call that is only
 * slightly slower than the reference's would be caught by the same outage under every schedule. Likewise, the exact
 * speed of a full link decides which calls are the excess, whatever the client. A wider range of speeds would hide
 * real regressions, such as the saved finding release-after-failovers.
 */
export function programUnder(schedule: number, program: Program): Program {
  if (schedule === 0) return program;
  const random = new Random(program.seed, 5_000 + schedule);
  const shift = <Event extends Interval>(event: Event | null) =>
    event && { ...event, atMs: event.atMs * random.between(0.5, 1.5) };
  const [fault, pause] = [shift(program.fault), shift(program.pause)];
  const link = { ...program.link, bytesPerMs: program.link.bytesPerMs * random.between(0.97, 1.03) };
  return { ...program, fault, pause, link };
}
