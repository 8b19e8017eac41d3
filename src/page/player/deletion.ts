import { type Lesson, lessons } from '../lesson/lessons.ts';
import type { LessonPosition } from '../lesson/position.ts';
import { functionNamesIn } from '../lesson/rules.ts';
import { requireElement, setText } from '../view/elements.ts';
import { showCode } from './code-view.ts';

/** The panel for deleting or changing a line of the Raft code. */

export function wordingOf(lesson: Lesson | undefined): Record<'offer' | 'invitation' | 'action' | 'done', string> {
  return lesson?.delete.replacement === undefined
    ? { offer: 'Delete a line', invitation: 'Try deleting a line', action: 'Delete it', done: 'Deleted line' }
    : { offer: 'Change a line', invitation: 'Try changing a line', action: 'Change it', done: 'Changed line' };
}

const lessonOfLine = (position: LessonPosition): Lesson | undefined =>
  lessons[(position.deletedLesson || position.lesson) - 1];

/** The panel is visible at the end of a lesson, in free play, and while a line is deleted. */
export function renderDeletion(position: LessonPosition, isLessonEnd: boolean): void {
  const isDeleted = position.deletedLesson > 0;
  const lesson = lessonOfLine(position);
  const wording = wordingOf(lesson);
  requireElement('deletion').hidden = !isDeleted && !isLessonEnd && position.userCommands === null;
  requireElement('deletion').classList.toggle('is-gone', isDeleted);
  setText(requireElement('missing'), isDeleted ? wording.done : wording.invitation);
  const select = requireElement('choice') as HTMLSelectElement;
  select.hidden = position.lesson > 0;
  select.value = String(position.deletedLesson);
  setText(requireElement('line'), lesson?.delete.line ?? '');
  setText(requireElement('replacement'), isDeleted ? (lesson?.delete.replacement ?? '') : '');
  setText(requireElement('does'), lesson?.does ?? '');
  requireElement('context').hidden = lesson === undefined;
  requireElement('toggle').hidden = position.lesson === 0 || (isLessonEnd && !isDeleted);
  setText(requireElement('toggle'), isDeleted ? 'Restore it' : wording.action);
}

/** Opens the function that contains the line. */
export function showLineInContext(position: LessonPosition): void {
  const lesson = lessonOfLine(position);
  if (lesson === undefined) return;
  const { within, line } = lesson.delete;
  const names = functionNamesIn(lesson.read).filter((name) => name.split(/[ .]/).at(-1) === within);
  const code = names.map((name) => ({ name, mark: line }));
  showCode({ title: within, citation: 'The unmodified code', text: lesson.does, code });
}
