/**
 * Each lesson lets the reader delete one line of code. In the page's copy of the Raft core, the build
 * (scripts/page.js) guards each of these lines with a check of this object, so that a line can be disabled at run time.
 */
export const deletedLine = {
  /** The number of the lesson whose line is deleted; 0 if no line is deleted. */
  lesson: 0,
};
