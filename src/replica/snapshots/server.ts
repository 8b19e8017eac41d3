import type { NodeId } from '../../raft/state/types.ts';
import type { SnapshotRange } from '../../storage/snapshots/types.ts';
import { Component } from '../component.ts';
import type { Mutating } from '../parts.ts';
import { encodeBulk, type SnapshotRead } from './bulk-wire.ts';

/**
 * The leader's side of a transfer: answers each request for a piece of a snapshot file, and keeps the file for as long
 * as a follower reads it. The reader sets the pace.
 */

/** A transfer is restarted if the follower has asked for nothing for this many election timeouts. */
const STALLED_TIMEOUTS = 10;

const NONE_YET = { index: 0, term: 0, release: null, hasAll: false, work: Promise.resolve() };

interface Reader {
  /** The snapshot that the follower reads; `NONE_YET` if it was offered one and has not asked for a piece. */
  readonly index: number;
  readonly term: number;
  /** Lets go of its file; null if that is not held. */
  readonly release: (() => void) | null;
  askedAtMs: number;
  /** Whether the last piece was sent to it. */
  hasAll: boolean;
  /** Resolves when all its requests are answered. They take turns, because a piece that overtakes another is lost. */
  work: Promise<void>;
}

/**
 * Far more than all followers of a cluster ask for ahead. Bounds the memory of requests that come faster than the disk
 * answers.
 */
const REQUESTS_WAITING_MAX = 1024;

export class SnapshotServer extends Component<Mutating<'snapshots'>> {
  readonly #stalledMs = STALLED_TIMEOUTS * this.parts.timing.electionTimeoutMs;
  readonly #readers = new Map<NodeId, Reader>();
  /** Requests that are not being answered yet. */
  #waiting = 0;

  receive(from: NodeId, request: SnapshotRead): void {
    // The follower asks again for what it does not get.
    if (this.#waiting >= REQUESTS_WAITING_MAX) return;
    this.#waiting++;
    const reader = this.#hold(from, request.index, request.term, this.parts.clock.monotonicMs());
    const beginsAgain = request.offset === 0 && reader.hasAll;
    if (beginsAgain) reader.hasAll = false;
    const piece = reader.work.then(() => this.#read(request, beginsAgain));
    reader.work = this.loop.background(piece, (read) => this.#send(from, request, reader, read));
  }

  /** Null if the snapshot is gone. */
  async #read({ index, term, offset, length }: SnapshotRead, beginsAgain: boolean): Promise<SnapshotRange | null> {
    const { snapshots, limits } = this.parts;
    this.#waiting--;
    if (this.loop.ended !== null) return null;
    // The follower has all pieces and begins again, so they did not verify. If the file is damaged, `verify` moves it
    // aside, and the snapshotter takes another snapshot.
    if (beginsAgain) await snapshots.verify(index, term);
    return snapshots.read(index, term, offset, Math.min(length, limits.transferPieceBytes));
  }

  #send(to: NodeId, { index, term, offset }: SnapshotRead, reader: Reader, piece: SnapshotRange | null): void {
    const { transport } = this.parts;
    if (piece === null) {
      transport.sendBulk(to, encodeBulk({ kind: 'gone', index, term }));
      // Otherwise the leader would offer the missing snapshot again and again.
      this.#stalled(to);
      return;
    }
    const { bytes, byteLength } = piece;
    if (bytes.length > 0 && offset + bytes.length >= byteLength) reader.hasAll = true;
    transport.sendBulk(to, encodeBulk({ kind: 'piece', index, term, offset, byteLength, bytes }));
  }

  /** A follower that has not asked for long, or for what is gone, is probed again. */
  #stalled(peer: NodeId): void {
    this.loop.step({ kind: 'snapshotStalled', peer });
  }

  #hold(from: NodeId, index: number, term: number, nowMs: number): Reader {
    const known = this.#readers.get(from);
    if (known?.release && known.index === index && known.term === term) {
      known.askedAtMs = nowMs;
      return known;
    }
    known?.release?.();
    const release = this.parts.snapshots.hold(index, term);
    const reader = { index, term, release, askedAtMs: nowMs, hasAll: false, work: known?.work ?? Promise.resolve() };
    this.#readers.set(from, reader);
    return reader;
  }

  /** Releases snapshots that no follower reads any more, and reports followers that have fallen silent. */
  override timePassed(nowMs: number): void {
    const { leading } = this.core;
    for (const [peer, progress] of leading?.progress ?? []) {
      if (progress.state !== 'snapshot') continue;
      const reader = this.#readers.get(peer);
      if (reader === undefined) this.#readers.set(peer, { ...NONE_YET, askedAtMs: nowMs });
      else if (nowMs - reader.askedAtMs >= this.#stalledMs) {
        reader.askedAtMs = nowMs;
        this.#stalled(peer);
      }
    }
    for (const [peer, reader] of this.#readers) {
      if (leading?.progress.get(peer)?.state === 'snapshot' || nowMs - reader.askedAtMs < this.#stalledMs) continue;
      reader.release?.();
      this.#readers.delete(peer);
    }
  }
}
