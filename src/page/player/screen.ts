import { selectableIds } from '../lesson/actions.ts';
import { buildBoardState } from '../lesson/board-state.ts';
import { feedOfFreePlay, feedOfScene } from '../lesson/feed.ts';
import { lessons } from '../lesson/lessons.ts';
import { buildTallies } from '../lesson/majorities.ts';
import { buildNarration } from '../lesson/narration.ts';
import { buildNetworkState } from '../lesson/network-state.ts';
import { play } from '../lesson/play.ts';
import {
  commandsOf,
  isLessonEnd,
  isTimed,
  type LessonPosition,
  lessonOf,
  nextScene,
  shownScene,
  shownSceneStartIndex,
  shownSceneSteps,
  stepBack,
} from '../lesson/position.ts';
import { functionNamesIn } from '../lesson/rules.ts';
import type { Simulation } from '../lesson/simulation.ts';
import { describeLeadership } from '../lesson/status.ts';
import { durationMsOf } from '../lesson/timeline.ts';
import { requireElement, setText } from '../view/elements.ts';
import { renderBoard } from './board.ts';
import type { RunCommands } from './button.ts';
import { renderFunctionButton, renderRuleCard } from './code-view.ts';
import { renderControls } from './controls.ts';
import { renderDeletion, wordingOf } from './deletion.ts';
import { renderFeed, renderViolations } from './events.ts';
import { NetworkDiagram } from './network.ts';
import { redraw } from './redraw.ts';
import { renderStepList } from './steps.ts';
import { renderTallies } from './tallies.ts';

/** Everything that the page shows is derived from this. */
export interface ScreenState {
  readonly position: LessonPosition;
  /** The cluster at `position`. */
  readonly simulation: Simulation;
  readonly isPlaying: boolean;
}

/** Renders the whole page. */
export class Screen {
  readonly network = new NetworkDiagram(requireElement('network'));
  readonly #run: RunCommands;
  /** The node that the reader selected. Until there is one, the selection follows the leader. */
  #selectedId = 0;
  /** The latest state. A button that has not been redrawn since an earlier one must not bring that back. */
  #state: ScreenState | null = null;
  /** Identifies the text on the page, which stays the same while only time passes. */
  #textKey = '';

  constructor(run: RunCommands) {
    this.#run = run;
  }

  render(state: ScreenState): void {
    this.#state = state;
    const { position, isPlaying } = state;
    const isFreePlay = position.userCommands !== null;
    const textKey = JSON.stringify({ ...position, msPlayed: 0, userCommands: isFreePlay });
    if (textKey !== this.#textKey) {
      renderHeadline(position);
      renderNarration(position);
      renderDeletion(position, isLessonEnd(position));
    }
    this.#textKey = textKey;
    renderButtons(state);
    this.#renderCluster(state);
    if (isFreePlay) renderFreePlayRecord(state);
    else renderSceneRecord(state);
    const transcript = requireElement('transcript');
    if (!isPlaying && transcript.parentElement?.hasAttribute('open') === true) {
      const commands = commandsOf(position);
      const { deletedLesson } = position;
      redraw(transcript, [commands, deletedLesson], () => [renderStepList(play(commands, deletedLesson))]);
    }
  }

  #renderCluster(state: ScreenState): void {
    const { position, simulation, isPlaying } = state;
    const { transcript } = simulation;
    const isFreePlay = position.userCommands !== null;
    const ids = selectableIds(simulation);
    const selectedId = [this.#selectedId, transcript.cluster.leader()?.id ?? 0].find((id) => ids.includes(id)) ?? 1;
    const select = (id: number): void => {
      this.#selectedId = id;
      this.#renderCluster(this.#state ?? state);
    };
    const controls = isFreePlay ? { selectedId, select, run: this.#run } : null;
    const hasClock = isFreePlay || isTimed(position);
    this.network.render(buildNetworkState(transcript), hasClock, controls);
    renderBoard(requireElement('board'), buildBoardState(transcript), isPlaying && hasClock, controls?.run ?? null);
    renderTallies(requireElement('tallies'), buildTallies(transcript.cluster));
    if (controls !== null) renderControls(simulation, controls);
  }
}

function renderHeadline(position: LessonPosition): void {
  const lesson = lessonOf(position);
  const isFreePlay = position.userCommands !== null;
  document.body.dataset['mode'] = isFreePlay ? 'free' : 'lesson';
  document.body.dataset['timed'] = String(isFreePlay || isTimed(position));
  document.title = lesson === undefined ? 'Learn Raft' : `${lesson.title} – Learn Raft`;
  const place = `Lesson ${position.lesson}: ${lesson?.title} · ${isFreePlay ? 'Free play' : 'Use the → and ← keys'}`;
  setText(requireElement('place'), lesson === undefined ? 'The code of a real database, in slow motion' : place);
  setText(requireElement('title'), lesson?.question ?? 'This is Raft, running. Try to break it.');
  for (const [i, link] of [...requireElement('lessons').children].entries())
    link.ariaCurrent = i === position.lesson ? 'page' : null;
}

function renderNarration(position: LessonPosition): void {
  const { question, answer, isAnswerHidden, rule } = buildNarration(position);
  const answerElement = requireElement('answer');
  setText(requireElement('question'), question);
  setText(answerElement, answer);
  answerElement.classList.toggle('covered', isAnswerHidden);
  answerElement.ariaHidden = String(isAnswerHidden);
  requireElement('rule').replaceChildren(...(rule === null ? [] : renderRuleCard(rule)));
  const reading = isLessonEnd(position) && position.deletedLesson === 0 ? lessonOf(position)?.read : undefined;
  const functions = reading === undefined ? [] : functionNamesIn(reading).map(renderFunctionButton);
  requireElement('read').replaceChildren(...(functions.length === 0 ? [] : ['Read the code: ', ...functions]));
  const steps = position.userCommands === null ? shownSceneSteps(position) : [];
  requireElement('steps').replaceChildren(renderStepList(steps));
  requireElement('scene-transcript').hidden = steps.length === 0;
}

function renderButtons(state: ScreenState): void {
  const { position } = state;
  const isFreePlay = position.userCommands !== null;
  setText(requireElement('next'), mainButtonLabel(state));
  requireElement('back').ariaDisabled = String(stepBack(position) === position);
  const otherMode = position.lesson === 0 ? 'Lessons' : 'Lesson';
  setText(requireElement('free'), isFreePlay ? otherMode : 'Free play');
}

function mainButtonLabel({ position, isPlaying }: ScreenState): string {
  if (position.userCommands !== null) return isPlaying ? 'Pause' : 'Run';
  if (isPlaying) return 'Skip to the end';
  if (position.isAtQuestion)
    return nextScene(position) === lessonOf(position)?.scenes.at(-1) ? 'Show the answer' : 'What happens next?';
  if (!isLessonEnd(position)) return 'Continue';
  if (position.deletedLesson === 0) return wordingOf(lessonOf(position)).offer;
  return position.lesson < lessons.length ? 'Next lesson' : 'Break it yourself';
}

function renderSceneRecord({ position, simulation }: ScreenState): void {
  const start = shownSceneStartIndex(position);
  const items = feedOfScene(simulation.events, start, shownScene(position)?.rule ?? null);
  requireElement('happened').hidden = items.length === 0;
  renderFeed(requireElement('feed'), items, isTimed(position));
  renderViolations(requireElement('violations'), simulation.violationsSince(start));
}

function renderFreePlayRecord({ position, simulation }: ScreenState): void {
  const { cluster, clock } = simulation.transcript;
  setText(requireElement('status'), describeLeadership(cluster));
  setText(requireElement('time'), `${clock.nowMs} ms`);
  (requireElement('prevote') as HTMLInputElement).checked = !cluster.skipsPreVote;
  requireElement('happened').hidden = false;
  renderFeed(requireElement('feed'), feedOfFreePlay(simulation.events), true);
  renderViolations(requireElement('violations'), simulation.violationsSince(0));
  const entered = simulation.outputs.slice(position.commandsPlayed);
  const last = entered.findLast(({ command, isRejected }) => isRejected || durationMsOf(command) === 0);
  redraw(requireElement('output'), last ?? null, () =>
    last === undefined ? [] : [renderStepList([{ ...last, lines: last.lines.map((text) => ({ text, is: 'same' })) }])],
  );
}
