import type { Clock } from '../base/clock.ts';
import { RaftkvError } from '../base/errors.ts';
import type { Copy } from './api.ts';
import { Mirror } from './mirror.ts';
import { itemOf } from './items.ts';
import { listedIn, prefixWord, textOf } from './listing.ts';
import type { ClientSettings } from './nodes/connection.ts';
import { openSubscriber } from './nodes/subscriber.ts';
import { notDone } from './nodes/outcomes.ts';
import type { NodePool } from './nodes/pool.ts';
import type { Reply } from './nodes/reply-reader.ts';
import type { ClusterCheck } from './nodes/same-cluster.ts';
import { shared } from './pause.ts';

interface Subscription extends Copy {
  readonly status: 'connected' | 'reconnecting' | 'denied';
  readonly lastError: RaftkvError | null;
}

/** Subscribes to the items under `prefix`, until one of `signals` is aborted. */
export function subscribe(pool: NodePool, prefix: string, isExact: boolean, signals: readonly AbortSignal[]) {
  return followItems(pool.settings, pool, prefix, isExact, signals);
}

/**
 * Returns a copy when it is complete. It lasts until one of `ends` is aborted.
 * @throws RaftkvError NOT_DONE if no node sends anything of it; ACCESS_REFUSED; CONFIG_INVALID if the nodes belong to
 * different clusters; the reason of that signal
 */
export function followItems(
  settings: ClientSettings,
  check: ClusterCheck,
  prefix: string,
  isExact: boolean,
  ends: readonly AbortSignal[],
) {
  const { clock, timeoutMs } = settings;
  const mirror = new Mirror();
  const request = `follow ${prefixWord(prefix)} v f t b${isExact ? ' o' : ''}`;
  let lastFailure = 'no node has answered yet';

  return new Promise<Subscription>((resolve, reject) => {
    let lastError: RaftkvError | null = null;
    let heardMs = clock.monotonicMs();
    /** The next `EN` answers a question. One that was on its way may lack writes. */
    let isAnswer = false;
    let cancelTimeout = () => {};
    const end = (reason: unknown) => {
      cancelTimeout();
      for (const signal of ends) signal.removeEventListener('abort', abort);
      subscriber.close();
      mirror.end();
      questions.end(reason);
      reject(reason);
    };
    const abort = () => end(ends.find(({ aborted }) => aborted)?.reason);
    /** Only what comes before the copy is complete has a limit, and only if nothing comes. */
    const limit = () => {
      cancelTimeout = clock.after(heardMs + timeoutMs - clock.monotonicMs(), () => {
        if (clock.monotonicMs() < heardMs + timeoutMs) limit();
        else end(notDone(`no answer within ${timeoutMs} ms; ${lastFailure}`));
      });
    };
    const copy: Subscription = {
      get status() {
        if (lastError === null) return 'connected';
        return lastError.code === 'ACCESS_REFUSED' ? 'denied' : 'reconnecting';
      },
      get lastError() {
        return lastError;
      },
      items: mirror.items,
      current: () => questions.ask(),
      [Symbol.asyncIterator]: () => mirror.changes(),
    };
    const complete = (position: string) => {
      lastError = null;
      mirror.commit(position);
      cancelTimeout();
      if (isAnswer) questions.answer();
      isAnswer = false;
      resolve(copy);
    };
    const hear = (reply: Reply) => {
      heardMs = clock.monotonicMs();
      const [word, position = ''] = reply.line.split(' ', 2);
      if (word === 'EN') complete(position);
      else if (word === 'RS') mirror.beginSnapshot();
      else if (word === 'MN') isAnswer = true;
      else {
        const { key, words, value } = listedIn(reply);
        const text = textOf(key);
        if (text !== null) mirror.stage(text, word === 'NF' ? null : itemOf(words, value));
      }
    };
    const subscriber = openSubscriber(settings, check, {
      request: () => `${request}${mirror.position && ` P${mirror.position}`}\r\n`,
      onRequested: () => questions.repeat(),
      onLine: hear,
      onInterrupted(why, fault) {
        lastFailure = why;
        lastError = fault ?? new RaftkvError('PEER_UNREACHABLE', why);
        mirror.discardStaged();
        isAnswer = false;
        // A copy that was complete goes on when the fault is mended.
        if (fault !== null && mirror.position === '') end(fault);
      },
    });
    const questions = createQuestions(clock, timeoutMs, subscriber.ask, () => lastFailure);
    limit();
    for (const signal of ends) shared(signal).addEventListener('abort', abort);
    if (ends.some(({ aborted }) => aborted)) abort();
  });
}

interface Question {
  readonly resolve: () => void;
  readonly reject: (reason: unknown) => void;
  readonly cancelTimeout: () => void;
}

/**
 * Calls of `Copy.current`. While the node owes an answer, others wait, and then share the next question.
 * @param send asks the node, if there is one
 * @param why the last failure, for those that get no answer in time
 */
function createQuestions(clock: Clock, timeoutMs: number, send: () => void, why: () => string) {
  /** Those that the next answer is for. */
  let asked = new Set<Question>();
  let waiting = new Set<Question>();
  let isAsking = false;
  let endReason: unknown;
  const next = () => {
    asked = waiting;
    waiting = new Set();
    isAsking = asked.size > 0;
    if (isAsking) send();
  };
  return {
    ask: () =>
      new Promise<void>((resolve, reject) => {
        if (endReason !== undefined) {
          reject(endReason);
          return;
        }
        const cancelTimeout = clock.after(timeoutMs, () => {
          waiting.delete(question);
          asked.delete(question);
          reject(notDone(`no answer within ${timeoutMs} ms; ${why()}`));
        });
        const question: Question = { resolve, reject, cancelTimeout };
        waiting.add(question);
        if (!isAsking) next();
      }),
    answer() {
      for (const { resolve, cancelTimeout } of asked) {
        cancelTimeout();
        resolve();
      }
      next();
    },
    /** There is another node, which owes nothing yet. */
    repeat() {
      waiting = new Set([...asked, ...waiting]);
      next();
    },
    end(reason: unknown) {
      endReason = reason;
      for (const { reject, cancelTimeout } of [...asked, ...waiting]) {
        cancelTimeout();
        reject(reason);
      }
    },
  };
}
