import { describeCommand } from './lesson/command-text.ts';
import { lessons } from './lesson/lessons.ts';
import { parseUrlHash, toUrlHash } from './lesson/links.ts';
import {
  commandsOf,
  enterFreePlay,
  isLessonEnd,
  type LessonPosition,
  leaveFreePlay,
  lessonStart,
  liveSetup,
  STEP_MS,
  stepBack,
  stepForward,
  withLineDeleted,
} from './lesson/position.ts';
import { Simulation } from './lesson/simulation.ts';
import { cutAt, durationMsOf, totalMsOf, withTimePassed } from './lesson/timeline.ts';
import { isCodeShown, renderRuleList } from './player/code-view.ts';
import { showLineInContext } from './player/deletion.ts';
import { moveFocusInFeed } from './player/events.ts';
import { type Playback, playFreely, playScene } from './player/playback.ts';
import { Screen } from './player/screen.ts';
import { renderCommandList } from './player/steps.ts';
import { createElement, prefersReducedMotion, requireElement, setText } from './view/elements.ts';

/**
 * Entry point of the lessons page: a live cluster and interactive lessons that run the real Raft core in the browser,
 * with no server or network. The page is rendered entirely from the reader's `LessonPosition`, in which even the
 * passing of time is a command. This file turns input into new positions.
 *
 *   position ─▶ commands ─▶ simulation ──────┬─▶ network, board   timers, messages and logs
 *      │                    (src/scenario)   └─▶ events           what happened, by which rule and in which code
 *      └─▶ narration   a question and its answer
 *
 * `lesson/` holds the logic and does not touch the DOM; `player/` renders it.
 */

/** A background tab gets no frames. Time stands still meanwhile, instead of jumping when the reader returns. */
const FRAME_MS_MAX = 100;
/** The largest number that a command accepts. */
const SEED_MAX = 1000;
/** WebKit throws after 100 changes of the URL in ten seconds, which a held arrow key exceeds. */
const URL_RETRY_MS = 1000;

const commandInput = requireElement('command') as HTMLInputElement;
const deletionSelect = requireElement('choice') as HTMLSelectElement;
const speedSelect = requireElement('speed') as HTMLSelectElement;
const slider = requireElement('timeline') as HTMLInputElement;
const screen = new Screen(runUserCommands);

let position = lessonStart(0);
let simulation = new Simulation([], 0);
/** Null while paused. */
let playback: Playback | null = null;
let frameRequest = 0;
let urlRetry: ReturnType<typeof setTimeout> | undefined;
/** The user's commands up to the latest moment reached, so that the slider can go forward again after going back. */
let recording: readonly string[] = [];

function show(to: LessonPosition): void {
  position = to;
  simulation = simulation.advancedTo(commandsOf(position), position.deletedLesson);
  screen.render({ position, simulation, isPlaying: playback !== null });
  slider.max = String(totalMsOf(recording));
  slider.value = String(totalMsOf(position.userCommands ?? []));
}

/** Moves at the reader's request. Unlike the frames in between, such a move is recorded in the URL. */
function navigateTo(to: LessonPosition, nextPlayback: Playback | null = null, recorded = to.userCommands): void {
  const isNewLesson = to.lesson !== position.lesson;
  playback = nextPlayback;
  recording = recorded ?? [];
  setText(requireElement('notice'), '');
  showCommandError('');
  show(to);
  showInUrl(toUrlHash(position));
  cancelAnimationFrame(frameRequest);
  if (playback !== null) requestFrame(performance.now());
  // Scroll back to the question if it is above the viewport. In free play, keep the scroll position so that buttons
  // stay put.
  if (isNewLesson) scrollTo(0, 0);
  else if (position.userCommands === null && requireElement('question').getBoundingClientRect().top < 0)
    requireElement('question').scrollIntoView();
}

/** Each lesson gets its own entry in the browser's history, so that the browser's Back returns to the previous one. */
function showInUrl(hash: string): void {
  clearTimeout(urlRetry);
  const lessonIn = (link: string): number => parseUrlHash(link).position.lesson;
  try {
    if (lessonIn(location.hash) !== lessonIn(hash)) history.pushState(null, '', hash);
    else if (location.hash !== hash) history.replaceState(null, '', hash);
  } catch {
    urlRetry = setTimeout(() => showInUrl(hash), URL_RETRY_MS);
  }
}

function requestFrame(lastFrameAtMs: number): void {
  frameRequest = requestAnimationFrame(() => {
    const nowMs = performance.now();
    if (!isCodeShown()) playFrame(Math.min(nowMs - lastFrameAtMs, FRAME_MS_MAX));
    if (playback !== null) requestFrame(nowMs);
  });
}

function playFrame(realMs: number): void {
  if (playback === null) return;
  const { position: next, fractionMs } = playback.advance(position, realMs);
  if (next.userCommands === null && !next.isAtQuestion) navigateTo(next);
  else if (next !== position) {
    const previous = position;
    recording = next.userCommands ?? [];
    show(next);
    const last = simulation.outputs.at(-1);
    if (next.userCommands !== null && last?.isRejected === true) {
      navigateTo(previous);
      setText(requireElement('notice'), `The clock has stopped: ${last.lines.join(' ')}.`);
    }
  }
  if (playback !== null && !prefersReducedMotion()) screen.network.move(fractionMs);
}

const runningClock = (): Playback => playFreely(() => Number(speedSelect.value));
const withCommands = (userCommands: readonly string[]): LessonPosition => ({ ...position, userCommands });

function runUserCommands(...commands: readonly string[]): void {
  if (commands.length === 0) return;
  navigateTo(withCommands([...(position.userCommands ?? []), ...commands]), playback);
  dropRejectedRuns();
}

/** A `run` beyond the clock's limits took no time, so it must not stay on the timeline, or be extended. */
function dropRejectedRuns(): void {
  const entered = simulation.outputs.slice(position.commandsPlayed);
  const rejected = entered.filter(({ command, isRejected }) => isRejected && durationMsOf(command) > 0);
  const [first] = rejected;
  if (first === undefined) return;
  navigateTo(withCommands(entered.flatMap((output) => (rejected.includes(output) ? [] : [output.command]))));
  setText(requireElement('notice'), `"${first.command}" was skipped: ${first.lines.join(' ')}.`);
}

/** Runs or pauses the clock in free play. In a lesson, plays the next scene, or skips to the end of one that plays. */
function pressMainButton(): void {
  if (position.userCommands !== null) navigateTo(position, playback === null ? runningClock() : null);
  else if (isLessonEnd(position) && position.deletedLesson === 0) navigateTo(withLineDeleted(position));
  else if (position.isAtQuestion && playback === null && !prefersReducedMotion())
    navigateTo(position, playScene(position));
  else navigateTo(stepForward(position));
}

const goBack = (): void => navigateTo(stepBack(position), null, recording);

function goForward(): void {
  if (position.userCommands === null) pressMainButton();
  else navigateTo(withCommands(withTimePassed(position.userCommands, STEP_MS)));
}

function switchMode(): void {
  if (position.lesson === 0) navigateTo(lessonStart(1));
  else navigateTo(position.userCommands === null ? enterFreePlay(position) : leaveFreePlay(position));
}

/** A lesson's cluster returns to the scene; the live cluster gets new random timeouts. */
function startOver(): void {
  const commands = position.lesson === 0 ? liveSetup(1 + Math.floor(Math.random() * SEED_MAX)) : [];
  navigateTo(withCommands(commands), playback);
}

async function copyLink(): Promise<void> {
  navigateTo(position, null, recording);
  const notice = requireElement('notice');
  try {
    await navigator.clipboard.writeText(new URL(toUrlHash(position), location.href).href);
    setText(notice, 'Copied a link that replays this run up to now.');
  } catch {
    // There is no clipboard on a page that is served over plain HTTP, as a node's admin port may be.
    setText(notice, "The link in the browser's address bar replays this run up to now.");
  }
}

/** A new live cluster starts running. A saved run waits at the moment at which it was saved. */
function openLink(): void {
  const { position: linked, problem } = parseUrlHash(location.hash);
  const starts = linked.lesson === 0 && linked.userCommands?.length === 0 && !prefersReducedMotion();
  navigateTo(linked, starts ? runningClock() : null);
  const rejected = simulation.outputs.slice(position.commandsPlayed).find(({ isRejected }) => isRejected);
  const rejection = rejected && `The link's command "${rejected.command}" was skipped: ${rejected.lines.join(' ')}.`;
  setText(requireElement('notice'), problem ?? rejection ?? '');
  dropRejectedRuns();
}

/** The error takes the place of the previous command's output, which could be mistaken for the result. */
function showCommandError(text: string): void {
  setText(requireElement('command-error'), text);
  requireElement('output').hidden = text !== '';
}

function submitCommand(event: Event): void {
  event.preventDefault();
  const line = commandInput.value.trim();
  if (describeCommand(line) !== '') {
    runUserCommands(line);
    commandInput.value = '';
    return;
  }
  // For an unknown command, such as "help", show the list of commands below the input.
  if (line !== '') showCommandError(`Unknown command: ${line.split(/\s+/)[0]}. The commands are listed below.`);
  requireElement('commands').setAttribute('open', '');
  requireElement('form').scrollIntoView();
}

function handleKey({ key, target, altKey, ctrlKey, metaKey }: KeyboardEvent): void {
  // Form controls use the arrow keys themselves.
  if (target instanceof Element && target.matches('input, select')) return;
  if (altKey || ctrlKey || metaKey || isCodeShown()) return;
  if (key === 'ArrowRight') goForward();
  if (key === 'ArrowLeft') goBack();
}

const on = (id: string, type: string, listener: (event: Event) => void): void =>
  requireElement(id).addEventListener(type, listener);

requireElement('lessons').append(
  createElement('a', { href: '#live' }, 'Live'),
  ...lessons.map(({ id, title }, i) => createElement('a', { href: `#${id}`, title }, String(i + 1))),
);
deletionSelect.append(
  createElement('option', { value: 0 }, 'None'),
  ...lessons.map(({ title }, i) => createElement('option', { value: i + 1 }, `Lesson ${i + 1}: ${title}`)),
);
requireElement('commands').append(renderCommandList());
requireElement('rules').append(renderRuleList());
on('next', 'click', pressMainButton);
on('answer', 'click', () => position.isAtQuestion && pressMainButton());
on('back', 'click', goBack);
on('step', 'click', goForward);
on('free', 'click', switchMode);
on('restart', 'click', startOver);
on('share', 'click', copyLink);
on('prevote', 'change', () => runUserCommands(`prevote ${simulation.transcript.cluster.skipsPreVote ? 'on' : 'off'}`));
// Browsers limit how often the URL may change, so it is only updated when the slider is released.
on('timeline', 'input', () => {
  playback = null;
  show(withCommands(cutAt(recording, slider.valueAsNumber)));
});
on('timeline', 'change', () => navigateTo(position, null, recording));
on('toggle', 'click', () =>
  navigateTo({ ...position, deletedLesson: position.deletedLesson > 0 ? 0 : position.lesson }),
);
on('choice', 'change', () => navigateTo({ ...position, deletedLesson: Number(deletionSelect.value) }, playback));
on('context', 'click', () => showLineInContext(position));
on('form', 'submit', submitCommand);
on('full-transcript', 'toggle', () => show(position));
on('close', 'click', () => (requireElement('code') as HTMLDialogElement).close());
// Following this link would replace the position in the URL.
on('skip', 'click', (event) => {
  event.preventDefault();
  requireElement('next').focus();
});
requireElement('feed').addEventListener('keydown', (event) => moveFocusInFeed(requireElement('feed'), event));
addEventListener('hashchange', openLink);
addEventListener('resize', () => show(position));
addEventListener('keydown', handleKey);
openLink();
