import type { NodeId } from '../../raft/state/types.ts';
import type { SnapshotRange } from '../../storage/snapshots/types.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable } from '../parts.ts';
import { encodeBulk, type SnapshotRead } from './bulk-wire.ts';

/**
 * The leader's side of a transfer: answers each request for a piece of a snapshot file, and keeps the file for as long
 * as a follower reads it. The reader sets the pace.
 */

/** A transfer is restarted if the follower has asked for nothing for this many election timeouts. */
const STALLED_ELECTION_TIMEOUTS = 10;

const IDLE_READER = { index: 0, term: 0, release: null, wasLastChunkSent: false, work: Promise.resolve() };

interface Reader {
  /** The snapshot that the follower reads; `NONE_YET` if it was offered one and has not asked for a piece. */
  readonly index: number;
  readonly term: number;
  /** Lets go of its file; null if that is not held. */
  readonly release: (() => void) | null;
  lastRequestMs: number;
  /** Whether the last piece was sent to it. */
  wasLastChunkSent: boolean;
  /** Resolves when all its requests are answered. They take turns, because a piece that overtakes another is lost. */
  work: Promise<void>;
}

/**
 * Far more than all followers of a cluster ask for ahead. Bounds the memory of requests that come faster than the disk
 * answers.
 */
const QUEUED_REQUESTS_MAX = 1024;

export class SnapshotServer extends Component<ContextWithMutable<'snapshots'>> {
  readonly #stalledMs = STALLED_ELECTION_TIMEOUTS * this.parts.timing.electionTimeoutMs;
  readonly #readers = new Map<NodeId, Reader>();
  /** Requests that are not being answered yet. */
  #queuedRequests = 0;

  receive(from: NodeId, request: SnapshotRead): void {
    // The follower asks again for what it does not get.
    if (this.#queuedRequests >= QUEUED_REQUESTS_MAX) return;
    this.#queuedRequests++;
    const reader = this.#pinSnapshotFor(from, request.index, request.term, this.parts.clock.monotonicMs());
    const isRestart = request.offset === 0 && reader.wasLastChunkSent;
    if (isRestart) reader.wasLastChunkSent = false;
    const chunk = reader.work.then(() => this.#read(request, isRestart));
    reader.work = this.loop.runInBackground(chunk, (read) => this.#send(from, request, reader, read));
  }

  /** Null if the snapshot is gone. */
  async #read({ index, term, offset, length }: SnapshotRead, isRestart: boolean): Promise<SnapshotRange | null> {
    const { snapshots, limits } = this.parts;
    this.#queuedRequests--;
    if (this.loop.stopReason !== null) return null;
    // The follower has all pieces and begins again, so they did not verify. If the file is damaged, `verify` moves it
    // aside, and the snapshotter takes another snapshot.
    if (isRestart) await snapshots.verify(index, term);
    return snapshots.read(index, term, offset, Math.min(length, limits.transferPieceBytes));
  }

  #send(to: NodeId, { index, term, offset }: SnapshotRead, reader: Reader, chunk: SnapshotRange | null): void {
    const { transport } = this.parts;
    if (chunk === null) {
      transport.sendBulk(to, encodeBulk({ kind: 'gone', index, term }));
      // Otherwise the leader would offer the missing snapshot again and again.
      this.#reportStalled(to);
      return;
    }
    const { bytes, byteLength } = chunk;
    if (bytes.length > 0 && offset + bytes.length >= byteLength) reader.wasLastChunkSent = true;
    transport.sendBulk(to, encodeBulk({ kind: 'piece', index, term, offset, byteLength, bytes }));
  }

  /** A follower that has not asked for long, or for what is gone, is probed again. */
  #reportStalled(peer: NodeId): void {
    this.loop.step({ kind: 'snapshotStalled', peer });
  }

  #pinSnapshotFor(from: NodeId, index: number, term: number, nowMs: number): Reader {
    const known = this.#readers.get(from);
    if (known?.release && known.index === index && known.term === term) {
      known.lastRequestMs = nowMs;
      return known;
    }
    known?.release?.();
    const release = this.parts.snapshots.hold(index, term);
    const reader = {
      index,
      term,
      release,
      lastRequestMs: nowMs,
      wasLastChunkSent: false,
      work: known?.work ?? Promise.resolve(),
    };
    this.#readers.set(from, reader);
    return reader;
  }

  /** Releases snapshots that no follower reads any more, and reports followers that have fallen silent. */
  override onTimer(nowMs: number): void {
    const { leading } = this.core;
    for (const [peer, progress] of leading?.progress ?? []) {
      if (progress.state !== 'snapshot') continue;
      const reader = this.#readers.get(peer);
      if (reader === undefined) this.#readers.set(peer, { ...IDLE_READER, lastRequestMs: nowMs });
      else if (nowMs - reader.lastRequestMs >= this.#stalledMs) {
        reader.lastRequestMs = nowMs;
        this.#reportStalled(peer);
      }
    }
    for (const [peer, reader] of this.#readers) {
      if (leading?.progress.get(peer)?.state === 'snapshot' || nowMs - reader.lastRequestMs < this.#stalledMs) continue;
      reader.release?.();
      this.#readers.delete(peer);
    }
  }
}
