/** In a project created by `mixed-project.ts`, this is the older version, which some of the nodes run. */
export const older = null;
