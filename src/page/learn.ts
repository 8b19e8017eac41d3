import { buildBoardState } from './lesson/board-state.ts';
import { describeCommand } from './lesson/command-text.ts';
import { type Lesson, lessons } from './lesson/lessons.ts';
import { buildNarration } from './lesson/narration.ts';
import {
  enterFreePlay,
  fromUrlHash,
  type LessonPosition,
  lessonOf,
  nextScene,
  nextSceneEndIndex,
  replay,
  stepBack,
  stepForward,
  toUrlHash,
  withLineDeleted,
} from './lesson/position.ts';
import { createBoard } from './player/board.ts';
import { renderCommandList, renderStepList, renderSteps } from './player/steps.ts';
import { createElement, prefersReducedMotion, requireElement, setText } from './view/elements.ts';

/**
 * Entry point of the lessons page: ten interactive Raft lessons that run the real Raft core in the browser, with no
 * server or network. The page is rendered entirely from the reader's `LessonPosition`:
 *
 *   position ─▶ commands ─▶ replay on a simulated cluster ─┬─▶ narration   a question and its answer
 *                           (src/scenario)                 ├─▶ board       nodes, logs and messages
 *                                                          └─▶ steps       a transcript of what happened
 *
 * `lesson/` holds the logic and does not touch the DOM; `player/` renders it.
 */

/** Delay between the commands of a scene. Shortened for long scenes, so that none takes longer than `SCENE_MS_MAX`. */
const COMMAND_DELAY_MS = 700;
const SCENE_MS_MAX = 4_000;
const LETTERS = 'abcdefghijklmnopqrstuvwxyz';

const renderBoard = createBoard(requireElement('board'));
const answerElement = requireElement('answer');
const deletionSelect = requireElement('choice') as HTMLSelectElement;
const command = requireElement('command') as HTMLInputElement;
const commandListElement = requireElement('commands') as HTMLDetailsElement;
let position = fromUrlHash(location.hash);
let playbackTimer = 0;
/** Whether a scene is currently auto-playing. */
let isPlaying = false;

function navigateTo(to: LessonPosition, keepPlaying = false): void {
  clearTimeout(playbackTimer);
  isPlaying = keepPlaying;
  const isNewLesson = to.lesson !== position.lesson;
  position = to;
  if (location.hash !== toUrlHash(position)) history.replaceState(null, '', toUrlHash(position));
  render();
  // Scroll back to the question if it is above the viewport. In free play, keep the scroll position so that buttons
  // stay put.
  if (isNewLesson) scrollTo(0, 0);
  else if (position.userCommands === null && requireElement('question').getBoundingClientRect().top < 0)
    requireElement('question').scrollIntoView();
}

function render(): void {
  const run = replay(position);
  const lesson = lessonOf(position);
  const isFreePlay = position.userCommands !== null;
  document.body.dataset['mode'] = isFreePlay ? 'free' : 'lesson';
  document.title = lesson === undefined ? 'Learn Raft' : `${lesson.title} – Learn Raft`;
  setText(
    requireElement('place'),
    lesson === undefined ? 'Free play' : `Lesson ${position.lesson}: ${lesson.title} · Use the → and ← keys`,
  );
  setText(requireElement('title'), lesson?.question ?? 'Can you break it?');
  for (const link of requireElement('lessons').children) {
    if (link.getAttribute('href') === `#${position.lesson}`) link.setAttribute('aria-current', 'page');
    else link.removeAttribute('aria-current');
  }
  const narration = buildNarration(position);
  setText(requireElement('question'), narration.question);
  setText(answerElement, narration.answer);
  answerElement.classList.toggle('covered', narration.isAnswerHidden);
  answerElement.ariaHidden = String(narration.isAnswerHidden);
  setText(
    requireElement('read'),
    isLessonEnd() && position.deletedLesson === 0 ? `Related code in src/raft: ${lesson?.read}` : '',
  );
  renderBoard(buildBoardState(run.transcript), isFreePlay ? runUserCommand : null);
  requireElement('steps').replaceChildren(...renderSteps(position, run));
  requireElement('transcript').replaceChildren(renderStepList(run.steps));
  showButtons();
  showDeletion();
}

const isLessonEnd = (): boolean =>
  position.userCommands === null && !position.isAtQuestion && nextScene(position) === undefined;

function mainButtonLabel(): string {
  if (position.userCommands !== null) return 'Run until idle';
  if (isPlaying) return 'Skip to the end';
  if (position.isAtQuestion)
    return nextScene(position) === lessonOf(position)?.scenes.at(-1) ? 'Show the answer' : 'What happens next?';
  if (!isLessonEnd()) return 'Continue';
  if (position.deletedLesson === 0) return wordingOf(lessons[position.lesson - 1]).offer;
  return position.lesson < lessons.length ? 'Next lesson' : 'Break it yourself';
}

function showButtons(): void {
  setText(requireElement('next'), mainButtonLabel());
  setText(requireElement('back'), position.userCommands === null ? 'Back' : 'Undo');
  requireElement('back').ariaDisabled = String(stepBack(position) === position);
  requireElement('free').hidden = position.lesson === 0;
  setText(requireElement('free'), position.userCommands === null ? 'Free play' : 'Lesson');
}

function wordingOf(lesson: Lesson | undefined): Record<'offer' | 'invitation' | 'action' | 'done', string> {
  return lesson?.delete.replacement === undefined
    ? { offer: 'Delete a line', invitation: 'Try deleting this line', action: 'Delete it', done: 'Deleted line' }
    : { offer: 'Change a line', invitation: 'Try changing this line', action: 'Change it', done: 'Changed line' };
}

/**
 * Renders the panel for deleting a line of Raft code. It is visible at the end of a lesson, in free play, and while a
 * line is deleted.
 */
function showDeletion(): void {
  const isDeleted = position.deletedLesson > 0;
  const lesson = lessons[(position.deletedLesson || position.lesson) - 1];
  const toggle = requireElement('toggle');
  requireElement('deletion').hidden = !isDeleted && !isLessonEnd() && position.userCommands === null;
  requireElement('deletion').classList.toggle('is-gone', isDeleted);
  setText(requireElement('missing'), isDeleted ? wordingOf(lesson).done : wordingOf(lesson).invitation);
  deletionSelect.hidden = position.lesson > 0;
  deletionSelect.value = String(position.deletedLesson);
  setText(requireElement('line'), position.lesson === 0 ? '' : (lesson?.delete.line ?? ''));
  const where = `${lesson?.delete.within} in src/raft/${lesson?.delete.file}`.replace('raft/../', '');
  setText(requireElement('does'), lesson === undefined ? '' : `${lesson.does} (${where})`);
  toggle.hidden = position.lesson === 0 || (isLessonEnd() && !isDeleted);
  setText(toggle, isDeleted ? 'Restore it' : wordingOf(lesson).action);
}

function runUserCommand(line: string): void {
  const written = replay(position).steps.flatMap(
    ({ command }) => /^propose \S+ (.*)/.exec(command)?.[1]?.split(' ') ?? [],
  );
  // Give each write an unused letter as its payload, so that writes can be told apart.
  const letter = [...LETTERS].find((each) => !written.includes(each)) ?? 'x';
  const text = /^propose \d+$/.test(line) ? `${line} ${letter}` : line;
  navigateTo({ ...position, userCommands: [...(position.userCommands ?? []), text] });
}

/** Plays the next scene one command at a time. If a scene is already playing, skips to its end. */
function playNextScene(): void {
  if (position.userCommands !== null) return;
  if (isLessonEnd() && position.deletedLesson === 0) {
    navigateTo(withLineDeleted(position));
    return;
  }
  const end = nextSceneEndIndex(position);
  if (!position.isAtQuestion || prefersReducedMotion() || isPlaying) {
    navigateTo(stepForward(position));
    return;
  }
  const stepDelayMs = Math.min(COMMAND_DELAY_MS, SCENE_MS_MAX / (end - position.commandsPlayed));
  const step = () => {
    const done = position.commandsPlayed + 1;
    navigateTo({ ...position, commandsPlayed: done, isAtQuestion: done < end }, done < end);
    if (isPlaying) playbackTimer = window.setTimeout(step, stepDelayMs);
  };
  step();
}

requireElement('lessons').append(
  ...lessons.map(({ title }, i) => createElement('a', { href: `#${i + 1}`, title }, String(i + 1))),
  createElement('a', { href: '#0' }, 'Free'),
);
deletionSelect.append(
  ...['None', ...lessons.map((lesson) => lesson.delete.line)].map((text, value) =>
    createElement('option', { value }, text),
  ),
);
commandListElement.append(renderCommandList());
requireElement('next').addEventListener('click', () =>
  position.userCommands === null ? playNextScene() : runUserCommand('stabilize'),
);
answerElement.addEventListener('click', () => {
  if (position.isAtQuestion) playNextScene();
});
requireElement('back').addEventListener('click', () => navigateTo(stepBack(position)));
requireElement('free').addEventListener('click', () =>
  navigateTo(position.userCommands === null ? enterFreePlay(position) : { ...position, userCommands: null }),
);
requireElement('toggle').addEventListener('click', () =>
  navigateTo({ ...position, deletedLesson: position.deletedLesson > 0 ? 0 : position.lesson }),
);
deletionSelect.addEventListener('change', () =>
  navigateTo({ ...position, deletedLesson: Number(deletionSelect.value) }),
);
requireElement('form').addEventListener('submit', (event) => {
  event.preventDefault();
  const line = command.value.trim();
  if (describeCommand(line) !== '') {
    runUserCommand(line);
    command.value = '';
    return;
  }
  // For an unknown command, such as "help", show the list of commands below the input.
  commandListElement.open = true;
  requireElement('form').scrollIntoView();
});
// The "skip to the question" link also changes the hash, but must not change the position.
addEventListener('hashchange', () => navigateTo(/^#\d/.test(location.hash) ? fromUrlHash(location.hash) : position));
addEventListener('keydown', ({ key, target, altKey, ctrlKey, metaKey }) => {
  // Form controls use the arrow keys themselves.
  if (target instanceof Element && target.matches('input, select')) return;
  if (altKey || ctrlKey || metaKey) return;
  if (key === 'ArrowRight') playNextScene();
  if (key === 'ArrowLeft') navigateTo(stepBack(position));
});
render();
