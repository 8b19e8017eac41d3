import { type ExperimentStep, type Lesson, lessons, type Scene } from './lessons.ts';

/**
 * The lessons as they are played while a line is deleted. The commands stay the same, so a link opens the same cluster,
 * but all of the text is replaced: the original describes a run that no longer happens.
 */

/** For a scene outside an experiment, which only a link or free play leads to. */
const withoutCaptions = ({ commands }: Scene): Scene => ({
  before: 'The code is modified, and this step is not part of an experiment. What do you expect?',
  commands,
  after: 'The diagram shows what the modified code did. Restore the line to read the explanation of this step.',
  rule: null,
});

function toExperiment(lesson: Lesson): Lesson {
  const { scenes, experiment, then } = lesson;
  const toScene = ({ firstScene, lastScene, question, answer }: ExperimentStep): Scene => ({
    before: question,
    commands: scenes.slice(firstScene, lastScene + 1).flatMap(({ commands }) => commands),
    after: answer ?? then,
    rule: null,
  });
  const earlier = scenes.slice(0, experiment[0]?.firstScene).map(withoutCaptions);
  const later = scenes.slice((experiment.at(-1)?.lastScene ?? 0) + 1).map(withoutCaptions);
  return {
    ...lesson,
    scenes: [...earlier, ...experiment.map(toScene), ...later],
    range: { start: earlier.length, end: earlier.length + experiment.length },
  };
}

/** Each lesson with its own line deleted. */
export const experiments: readonly Lesson[] = lessons.map(toExperiment);

/** Each lesson with the line of another lesson deleted. It ends before the lesson's final question. */
export const uncaptionedLessons: readonly Lesson[] = lessons.map((lesson) => ({
  ...lesson,
  scenes: lesson.scenes.map(withoutCaptions),
  range: { start: 0, end: lesson.scenes.length - 1 },
}));
