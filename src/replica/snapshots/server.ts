import type { NodeId } from '../../raft/state/types.ts';
import type { SnapshotRange } from '../../storage/snapshots/types.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable } from '../context.ts';
import { encodeSnapshotMessage, type SnapshotChunkRequest } from './snapshot-wire.ts';

/**
 * The leader's side of a snapshot transfer: serves requests for chunks of a snapshot file, and keeps the file from
 * being deleted while a follower is reading it. The follower controls the pace.
 */

/** A transfer is restarted after this many election timeouts without a request from the follower. */
const STALLED_AFTER_ELECTION_TIMEOUTS = 10;

const UNSTARTED_DOWNLOAD = { index: 0, term: 0, release: null, wasLastChunkSent: false, work: Promise.resolve() };

interface FollowerDownload {
  /**
   * The snapshot that the follower is reading. Both fields are 0 if it has been offered one but has not requested a
   * chunk.
   */
  readonly index: number;
  readonly term: number;
  /** Allows the snapshot file to be deleted again. Null if no file is pinned. */
  readonly release: (() => void) | null;
  lastRequestMs: number;
  /** Whether the file's last chunk has been sent to this follower. */
  wasLastChunkSent: boolean;
  /**
   * Resolves when all of this follower's requests have been served. They are served sequentially, because the follower
   * drops out-of-order chunks.
   */
  work: Promise<void>;
}

/**
 * Bounds memory use when requests arrive faster than the disk can serve them. Far above what all followers request
 * ahead.
 */
const QUEUED_REQUESTS_MAX = 1024;

export class SnapshotServer extends Component<ContextWithMutable<'snapshots'>> {
  readonly #stallTimeoutMs = STALLED_AFTER_ELECTION_TIMEOUTS * this.context.timing.electionTimeoutMs;
  readonly #downloadsByFollower = new Map<NodeId, FollowerDownload>();
  /** Number of requests whose disk read has not started yet. */
  #queuedRequests = 0;

  receive(from: NodeId, request: SnapshotChunkRequest): void {
    // Dropping the request is safe, because the follower requests missing chunks again.
    if (this.#queuedRequests >= QUEUED_REQUESTS_MAX) return;
    this.#queuedRequests++;
    const reader = this.#pinSnapshotFor(from, request.index, request.term, this.context.clock.monotonicMs());
    const isRestart = request.offset === 0 && reader.wasLastChunkSent;
    if (isRestart) reader.wasLastChunkSent = false;
    const chunk = reader.work.then(() => this.#read(request, isRestart));
    reader.work = this.loop.runInBackground(chunk, (read) => this.#send(from, request, reader, read));
  }

  /** Reads the requested chunk. Resolves to null if the snapshot no longer exists. */
  async #read(
    { index, term, offset, length }: SnapshotChunkRequest,
    isRestart: boolean,
  ): Promise<SnapshotRange | null> {
    const { snapshots, limits } = this.context;
    this.#queuedRequests--;
    if (this.loop.stopReason !== null) return null;
    // A follower that restarts after receiving every chunk must have failed to verify the file. If our copy is corrupt,
    // `verify` moves it aside and the snapshotter takes a new snapshot.
    if (isRestart) await snapshots.verify(index, term);
    return snapshots.read(index, term, offset, Math.min(length, limits.transferChunkBytes));
  }

  #send(
    to: NodeId,
    { index, term, offset }: SnapshotChunkRequest,
    reader: FollowerDownload,
    chunk: SnapshotRange | null,
  ): void {
    const { transport } = this.context;
    if (chunk === null) {
      transport.sendSnapshotFrame(to, encodeSnapshotMessage({ kind: 'gone', index, term }));
      // Otherwise the leader would keep offering the missing snapshot.
      this.#reportStalled(to);
      return;
    }
    const { bytes, byteLength } = chunk;
    if (bytes.length > 0 && offset + bytes.length >= byteLength) reader.wasLastChunkSent = true;
    transport.sendSnapshotFrame(to, encodeSnapshotMessage({ kind: 'piece', index, term, offset, byteLength, bytes }));
  }

  /** Makes the core probe a follower again after it has gone silent or requested a deleted snapshot. */
  #reportStalled(peer: NodeId): void {
    this.loop.step({ kind: 'snapshotStalled', peer });
  }

  #pinSnapshotFor(from: NodeId, index: number, term: number, nowMs: number): FollowerDownload {
    const known = this.#downloadsByFollower.get(from);
    if (known?.release && known.index === index && known.term === term) {
      known.lastRequestMs = nowMs;
      return known;
    }
    known?.release?.();
    const release = this.context.snapshots.hold(index, term);
    const reader = {
      index,
      term,
      release,
      lastRequestMs: nowMs,
      wasLastChunkSent: false,
      work: known?.work ?? Promise.resolve(),
    };
    this.#downloadsByFollower.set(from, reader);
    return reader;
  }

  /** Unpins snapshots that no follower is reading, and reports stalled transfers to the core. */
  override onTimer(nowMs: number): void {
    const { leading } = this.core;
    for (const [peer, progress] of leading?.progress ?? []) {
      if (progress.state !== 'snapshot') continue;
      const reader = this.#downloadsByFollower.get(peer);
      if (reader === undefined) this.#downloadsByFollower.set(peer, { ...UNSTARTED_DOWNLOAD, lastRequestMs: nowMs });
      else if (nowMs - reader.lastRequestMs >= this.#stallTimeoutMs) {
        reader.lastRequestMs = nowMs;
        this.#reportStalled(peer);
      }
    }
    for (const [peer, reader] of this.#downloadsByFollower) {
      if (leading?.progress.get(peer)?.state === 'snapshot' || nowMs - reader.lastRequestMs < this.#stallTimeoutMs)
        continue;
      reader.release?.();
      this.#downloadsByFollower.delete(peer);
    }
  }
}
