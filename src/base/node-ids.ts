/** Sorts node ids for a message. Configuration files, connections and responses have them in any order. */
export const sortedIds = (ids: readonly number[]): number[] => ids.toSorted((a, b) => a - b);
