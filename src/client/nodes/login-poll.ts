/**
 * Decides whether one node's refusal of a login is final, for the library and the commands. That node may have an old
 * `authFile`, so the others are asked, all at once (docs/internals/design/client.md, "A refused login").
 */

/**
 * A node that `accepts` may be cut off, and unaware of a withdrawal. One that `serves` is in contact with the cluster.
 */
export type LoginAnswer = 'refuses' | 'fails' | 'accepts' | 'serves';

export interface LoginPoll<Node> {
  /** Called after each answer, because resolving a host name can add addresses. */
  otherNodes(): readonly Node[];
  /** Must answer asynchronously. `serves` may follow `accepts`. */
  ask(node: Node, onAnswer: (answer: LoginAnswer) => void): void;
  /** Called once, and immediately if there is no other node. */
  onVerdict(isFinal: boolean): void;
}

export function pollLogin<Node>({ otherNodes, ask, onVerdict }: LoginPoll<Node>): void {
  const answers = new Map<Node, LoginAnswer | 'pending'>();
  let isFinal: boolean | null = null;
  const advance = (): void => {
    const unasked = otherNodes().filter((node) => !answers.has(node));
    for (const node of unasked) answers.set(node, 'pending');
    isFinal = judge(['refuses', ...answers.values()]);
    if (isFinal !== null) onVerdict(isFinal);
    else for (const node of unasked) ask(node, (answer) => record(node, answer));
  };
  const record = (node: Node, answer: LoginAnswer): void => {
    if (isFinal !== null) return;
    answers.set(node, answer);
    advance();
  };
  advance();
}

/** Returns null while that depends on a pending answer. */
function judge(answers: readonly (LoginAnswer | 'pending')[]): boolean | null {
  if (answers.includes('serves')) return false;
  if (answers.filter((answer) => answer === 'refuses').length > answers.length / 2) return true;
  return answers.includes('pending') ? null : !answers.includes('accepts');
}
