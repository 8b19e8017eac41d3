/**
 * Returns a port on which nothing listens, a different one for each `n` up to 99. Tests run in parallel, so a port that
 * was just free may be taken, but the OS never assigns these ports and no test cluster reserves them.
 */
export const closedPort = (n = 0): number => 300 + n;
