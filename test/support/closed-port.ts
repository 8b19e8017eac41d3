/**
 * A port at which nobody listens, another one for each `n` up to 99. Tests run side by side, so a port that was free a
 * moment ago may be taken. But no system hands out these, and no cluster reserves them.
 */
export const closedPort = (n = 0): number => 300 + n;
