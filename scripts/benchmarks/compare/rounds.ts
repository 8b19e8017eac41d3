/**
 * Returns each system's results, one per round. The systems take turns, so that a temporary slowdown of the machine
 * affects them alike. Round 0 only warms them up with the same work, and is not returned.
 */
export async function measureInTurns<System, Result>(
  systems: readonly System[],
  rounds: number,
  measure: (system: System, round: number) => Promise<Result>,
): Promise<Result[][]> {
  const columns = systems.map((system) => ({ system, results: [] as Result[] }));
  for (let round = 0; round <= rounds; round++) {
    for (const { system, results } of columns) results.push(await measure(system, round));
  }
  return columns.map(({ results }) => results.slice(1));
}
