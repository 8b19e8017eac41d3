/**
 * The two state machines of a client connection. This module holds only the transitions; `Connection` raises the events
 * and acts on the states. In both tables, `·` means that the event leaves the state unchanged.
 *
 * ## Input: what happens to the bytes that the client sends
 *
 * - `reading`: requests are submitted as soon as they are complete.
 * - `blocked`: a buffered request has to wait, for ordering or for a limit. More bytes are appended to the buffer.
 * - `paused`: the same, but the socket is paused, so TCP applies backpressure.
 * - `finishing`: the same, but no more bytes are accepted, typically because the client has half-closed the socket.
 * - `ignoring`: a stream has taken over the connection. Bytes are discarded, but the client's FIN still ends it.
 * - `stopped`: no more requests are submitted. Bytes are still read and discarded, because closing a socket with
 *   unread bytes resets the connection, and the client could lose its last replies.
 *
 * | input     | mustWait | caughtUp | throttle | unthrottle | endOfInput | takeOver | streamFailed | stop    |
 * | --------- | -------- | -------- | -------- | ---------- | ---------- | -------- | ------------ | ------- |
 * | reading   | blocked  | ·        | ·        | ·          | stopped    | ignoring | ·            | stopped |
 * | blocked   | ·        | reading  | paused   | ·          | finishing  | ignoring | ·            | stopped |
 * | paused    | ·        | reading  | ·        | blocked    | finishing  | ignoring | ·            | stopped |
 * | finishing | ·        | stopped  | ·        | ·          | ·          | stopped  | ·            | stopped |
 * | ignoring  | ·        | ·        | ·        | ·          | stopped    | ·        | stopped      | stopped |
 * | stopped   | ·        | ·        | ·        | ·          | ·          | ·        | ·            | ·       |
 *
 * ## Output: what the client is sent
 *
 * - `serving`: normal operation.
 * - `draining`: the node is shutting down or leaving the cluster. Requests that have already arrived are executed.
 * - `refusing`: further requests get an error, so the client knows that they had no effect.
 * - `closing`: the same, and the end of the input is scheduled, or the shutdown notice is queued.
 * - `lingering`: all replies are written and our side of the socket is closed. The client may still be sending.
 * - `closed`: the socket is destroyed, and all memory is released.
 *
 * | output    | drain    | refuse   | scheduleClose | flushed   | close  |
 * | --------- | -------- | -------- | ------------- | --------- | ------ |
 * | serving   | draining | refusing | ·             | lingering | closed |
 * | draining  | ·        | refusing | ·             | lingering | closed |
 * | refusing  | ·        | ·        | closing       | lingering | closed |
 * | closing   | ·        | ·        | ·             | lingering | closed |
 * | lingering | ·        | ·        | ·             | ·         | closed |
 * | closed    | ·        | ·        | ·             | ·         | ·      |
 *
 * The machines meet in two places: `flushed` is raised only when the input is `stopped`, and `close` also stops it.
 */

export type InputState = 'reading' | 'blocked' | 'paused' | 'finishing' | 'ignoring' | 'stopped';

export type InputEvent =
  /** A pass over the input has ended at a request that cannot be submitted yet. */
  | 'mustWait'
  /** A pass over the input has submitted every complete request. */
  | 'caughtUp'
  /** The input buffer is full, or the connection is draining. */
  | 'throttle'
  | 'unthrottle'
  /** The client has half-closed the socket, or the grace period of a shutdown has expired. */
  | 'endOfInput'
  /** The client has opened a stream that allows no further requests. */
  | 'takeOver'
  | 'streamFailed'
  /** The last request was submitted, the login has failed for good, or the socket is closed. */
  | 'stop';

export type OutputState = 'serving' | 'draining' | 'refusing' | 'closing' | 'lingering' | 'closed';

export type OutputEvent =
  | 'drain'
  /** The buffered requests were submitted, or the drain timeout has expired. */
  | 'refuse'
  | 'scheduleClose'
  /** The input has stopped, and every reply was handed to the socket. */
  | 'flushed'
  | 'close';

type Transitions<State extends string, Event extends string> = Readonly<
  Record<State, Readonly<Partial<Record<Event, State>>>>
>;

export const INPUT_TRANSITIONS: Transitions<InputState, InputEvent> = {
  reading: { mustWait: 'blocked', endOfInput: 'stopped', takeOver: 'ignoring', stop: 'stopped' },
  blocked: { caughtUp: 'reading', throttle: 'paused', endOfInput: 'finishing', takeOver: 'ignoring', stop: 'stopped' },
  paused: {
    caughtUp: 'reading',
    unthrottle: 'blocked',
    endOfInput: 'finishing',
    takeOver: 'ignoring',
    stop: 'stopped',
  },
  finishing: { caughtUp: 'stopped', takeOver: 'stopped', stop: 'stopped' },
  ignoring: { endOfInput: 'stopped', streamFailed: 'stopped', stop: 'stopped' },
  stopped: {},
};

export const OUTPUT_TRANSITIONS: Transitions<OutputState, OutputEvent> = {
  serving: { drain: 'draining', refuse: 'refusing', flushed: 'lingering', close: 'closed' },
  draining: { refuse: 'refusing', flushed: 'lingering', close: 'closed' },
  refusing: { scheduleClose: 'closing', flushed: 'lingering', close: 'closed' },
  closing: { flushed: 'lingering', close: 'closed' },
  lingering: { close: 'closed' },
  closed: {},
};

/** Whether the input buffer starts with a request that waits for something other than bytes. */
export function hasWaitingRequest(state: InputState): boolean {
  return state === 'blocked' || state === 'paused' || state === 'finishing';
}

/** Whether buffered bytes are parsed. Otherwise they are discarded. */
export function parsesRequests(state: InputState): boolean {
  return state !== 'ignoring' && state !== 'stopped';
}

/** Whether bytes that arrive now can no longer affect the connection. */
export function hasInputEnded(state: InputState): boolean {
  return state === 'finishing' || state === 'stopped';
}
