// The follower's side of a snapshot transfer: downloads the leader's snapshot in chunks and installs it.

import { RaftkvError } from '../../base/errors.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { type Input, NO_NODE, type NodeId, type SnapshotToFetch } from '../../raft/state/types.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { SnapshotReceiver } from '../../storage/snapshots/types.ts';
import type { Applier } from '../applying/applier.ts';
import { Component } from '../component.ts';
import type { ContextWithMutable, ReplicaContext } from '../context.ts';
import type { Loop } from '../node-loop.ts';
import { encodeSnapshotMessage, type SnapshotChunkMessage, type SnapshotGone } from './snapshot-wire.ts';
import { StateLoader } from './state-loader.ts';

/** Delay before retrying a transfer that failed because the disk was full or the file did not pass verification. */
const RETRY_DELAY_MS = 1_000;

/** A verified, durable snapshot: the input that announces it to the core, and the state loaded from it. */
interface FetchedSnapshot {
  readonly input: Input;
  readonly state: StateMachine;
}

type FetchOutcome = FetchedSnapshot | 'abandoned' | 'failed';

/**
 * The follower's side of InstallSnapshot (§5.1): downloads the file that the leader offers, verifies it, loads its
 * state and installs it. See `#fetch` for the sequence. A download resumes after a lost connection.
 */
export class SnapshotFetcher extends Component<ContextWithMutable<'snapshots'>> {
  readonly #applier: Pick<Applier, 'install'>;
  /** The most recent transfer, which may have finished. */
  #transfer: SnapshotTransfer | null = null;
  /** Resolves when all transfers have finished. Transfers run sequentially because they may write to the same file. */
  #transferChain: Promise<void> = Promise.resolve();
  /**
   * The node that sent the partially downloaded file. Another node's snapshot at the same index has different bytes.
   */
  #partialFileSender: NodeId = NO_NODE;
  #retryAtMs = Number.NEGATIVE_INFINITY;

  constructor(context: ContextWithMutable<'snapshots'>, loop: Loop, applier: Pick<Applier, 'install'>) {
    super(context, loop);
    this.#applier = applier;
  }

  /** A description of the download's progress, or empty if no snapshot is being fetched. */
  get progress(): string {
    return this.#transfer?.progress ?? '';
  }

  /** The transfer that is currently waiting for chunks, if any. */
  get #activeTransfer(): SnapshotTransfer | null {
    return this.#transfer?.phase === 'fetching' ? this.#transfer : null;
  }

  /** Handles a snapshot offer. The leader repeats the offer until this node has the snapshot. */
  handleOffer(wanted: SnapshotToFetch): void {
    if (this.#activeTransfer !== null && !isSameOffer(this.#activeTransfer.wanted, wanted))
      this.#activeTransfer.close();
    const isBusy = this.#transfer !== null && this.#transfer.phase !== 'over';
    if (isBusy || this.context.clock.monotonicMs() < this.#retryAtMs) return;
    const transfer = new SnapshotTransfer(this.context, wanted);
    this.#transfer = transfer;
    const fetched = this.#transferChain.then(() => this.#fetch(transfer));
    this.#transferChain = this.loop.runInBackground(fetched, (outcome) => {
      transfer.close();
      if (outcome === 'failed') this.#retryAtMs = this.context.clock.monotonicMs() + RETRY_DELAY_MS;
      else if (outcome !== 'abandoned') this.#install(outcome);
    });
  }

  /**
   * Installs a snapshot within a single loop action, so that no entry is applied between these steps:
   *
   * 1. The core decides whether it still needs the snapshot. If its log conflicts, `Persister` resets the WAL.
   * 2. The state machine adopts the new state.
   * 3. The loop calls `onSnapshotInstalled` and then `onEntriesApplied` on the components.
   */
  #install({ input, state }: FetchedSnapshot): void {
    if (this.loop.step(input).install !== null) this.#applier.install(state);
  }

  async #fetch(transfer: SnapshotTransfer): Promise<FetchOutcome> {
    const { logger } = this.context;
    let file: SnapshotReceiver | null = null;
    try {
      file = await this.#openFile(transfer.wanted);
      const resumedAtByte = file.byteLength;
      logger.info({ ...transfer.wanted, resumedAtByte }, 'fetching a snapshot from the leader');
      this.loop.run(() => transfer.start(resumedAtByte));
      for (let chunk = await transfer.nextChunk(); chunk !== undefined; chunk = await transfer.nextChunk()) {
        await file.append(chunk);
        const { length } = chunk;
        this.loop.run(() => transfer.markWritten(length));
      }
      return transfer.phase === 'complete' ? await this.#load(file, transfer.wanted) : 'abandoned';
    } catch (error) {
      // A full disk or an unusable file fails only this transfer, not the node.
      const isBadFile = error instanceof RaftkvError && error.code !== 'INVARIANT_BROKEN';
      if (!isDiskFull(error) && !isBadFile) throw error;
      logger.warn({ err: error }, 'fetching the snapshot failed; retrying');
      await file?.abandon();
      return 'failed';
    }
  }

  /** Opens the file that receives the snapshot, keeping any chunks previously received from the same node. */
  async #openFile({ from, index, term }: SnapshotToFetch): Promise<SnapshotReceiver> {
    const { snapshots } = this.context;
    let file = await snapshots.receive(index, term);
    if (file.byteLength > 0 && this.#partialFileSender !== from) {
      await file.abandon();
      file = await snapshots.receive(index, term);
    }
    this.#partialFileSender = from;
    return file;
  }

  /** Verifies the file, makes it durable, and loads its state. */
  async #load(file: SnapshotReceiver, wanted: SnapshotToFetch): Promise<FetchOutcome> {
    const { meta, clock, logger } = this.context;
    const startedMs = clock.monotonicMs();
    const loader = new StateLoader(meta.clusterId);
    const { index, term, logDigest, byteLength } = await file.finish({
      chunk: (bytes) => {
        loader.chunk(bytes);
        return this.loop.waitForTimeSlice();
      },
      end: (head) => {
        // A leader already has every committed entry, so a snapshot that conflicts with its log must be forged.
        if (this.core.leading !== null || this.loop.stopReason !== null)
          throw new RaftkvError(
            'MESSAGE_INVALID',
            'this node has become leader or has stopped, so it no longer needs the snapshot',
          );
        loader.end(head);
      },
    });
    // This node has written a newer snapshot in the meantime. The leader finds out when it repeats its offer.
    if (index !== wanted.index) return 'abandoned';
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    logger.info({ index, bytes: byteLength, tookMs }, 'verified and loaded a snapshot');
    const { configuration, stateMachine: state } = loader.loaded;
    return { input: { kind: 'snapshotReceived', index, term, configuration, logDigest }, state };
  }

  receive(from: NodeId, message: SnapshotChunkMessage | SnapshotGone): void {
    const transfer = this.#activeTransfer;
    if (transfer === null || !isSameOffer(transfer.wanted, { from, index: message.index, term: message.term })) return;
    // If the leader has deleted this snapshot, it will offer another.
    if (message.kind === 'gone') transfer.close();
    else transfer.receive(message);
  }

  /** Resends outstanding chunk requests after the snapshot connection to `peer` has been reestablished. */
  onSnapshotConnectionUp(peer: NodeId): void {
    if (this.#activeTransfer?.wanted.from === peer) this.#activeTransfer.resendRequests();
  }

  /**
   * Cancels the transfer if another node has become leader. It continues while no leader is known, because the transfer
   * itself can saturate the network and delay heartbeats.
   */
  override onTimer(nowMs: number): void {
    const { leader } = this.core;
    if (leader !== NO_NODE && leader !== this.#activeTransfer?.wanted.from) this.#activeTransfer?.close();
    this.#transfer?.onTimer(nowMs);
  }

  override onReplicaStopped(): void {
    this.#transfer?.close();
  }
}

function isSameOffer(a: SnapshotToFetch, b: SnapshotToFetch): boolean {
  return a.from === b.from && a.index === b.index && a.term === b.term;
}

const MB = 1_000_000;

/**
 * Requests the chunks of one snapshot file from the leader, a few ahead of the disk writer, and yields them in order.
 *
 * A timeout cannot distinguish a lost chunk from a slow network, and duplicate requests would slow the network further.
 * So after an election timeout without progress, the follower sends a zero-length request as a probe. Responses arrive
 * in order, so any chunk still missing when the probe is answered was lost and is requested again.
 */
class SnapshotTransfer {
  readonly wanted: SnapshotToFetch;
  /**
   * `opening` lasts until `start` is called, and `complete` means that all chunks have arrived. Any phase can change to
   * `over`.
   */
  phase: 'opening' | 'fetching' | 'complete' | 'over' = 'opening';
  readonly #context: ReplicaContext;
  /** Offsets in the file: `#writtenOffset ≤ #receivedOffset ≤ #requestedOffset`. */
  #writtenOffset = 0;
  #receivedOffset = 0;
  #requestedOffset = 0;
  /** The total file size, or null until the first chunk reports it. */
  #fileBytes: number | null = null;
  /** Chunks received but not yet passed to the disk writer. */
  readonly #chunks: Buffer[] = [];
  #wakeWriter = (): void => {};
  /** When a chunk was last received or written, or a probe was last sent. */
  #lastActivityMs = 0;

  constructor(context: ReplicaContext, wanted: SnapshotToFetch) {
    this.#context = context;
    this.wanted = wanted;
  }

  /** A description of the download's progress, or empty unless the transfer is active. */
  get progress(): string {
    if (this.phase === 'opening' || this.phase === 'over') return '';
    const [received, all] = [this.#receivedOffset, this.#fileBytes ?? 0].map((bytes) => (bytes / MB).toFixed(1));
    return `it has received ${received} of ${all} MB of a snapshot`;
  }

  /** Starts requesting the file at `offset`. Any preceding bytes were downloaded by an earlier transfer. */
  start(offset: number): void {
    this.phase = 'fetching';
    this.#writtenOffset = offset;
    this.#receivedOffset = offset;
    this.resendRequests();
  }

  close(): void {
    this.phase = 'over';
    this.#chunks.length = 0;
    this.#wakeWriter();
  }

  /** Resolves with the next chunk to write, or with undefined if there will be no more. */
  async nextChunk(): Promise<Buffer | undefined> {
    if (this.phase === 'fetching' && this.#chunks.length === 0) {
      await new Promise<void>((resolve) => {
        this.#wakeWriter = resolve;
      });
    }
    return this.#chunks.shift();
  }

  /** Records that the chunk returned by `nextChunk` has been written, and requests more. */
  markWritten(bytes: number): void {
    this.#writtenOffset += bytes;
    this.#fillRequestWindow();
  }

  receive({ offset, bytes, byteLength }: SnapshotChunkMessage): void {
    const { clock, limits } = this.#context;
    // Even a duplicate chunk shows that responses are flowing, so resending requests would only cause more duplicates.
    this.#lastActivityMs = clock.monotonicMs();
    if (bytes.length === 0) {
      if (offset > this.#receivedOffset) this.resendRequests();
      return;
    }
    // A chunk at any other offset is the response to a request sent before a connection was lost.
    if (offset !== this.#receivedOffset) return;
    // Drop oversized or excess chunks, so that a sender that ignores flow control cannot exhaust memory.
    if (bytes.length > limits.transferChunkBytes || this.#chunks.length >= limits.transferChunksMax) return;
    this.#chunks.push(bytes);
    this.#fileBytes = byteLength;
    this.#receivedOffset += bytes.length;
    this.#requestedOffset = Math.max(this.#requestedOffset, this.#receivedOffset);
    if (this.#receivedOffset >= byteLength) this.phase = 'complete';
    this.#wakeWriter();
  }

  /** Treats all outstanding requests as lost and sends them again. */
  resendRequests(): void {
    this.#requestedOffset = this.#receivedOffset;
    this.#fillRequestWindow();
  }

  #fillRequestWindow(): void {
    const { clock, limits } = this.#context;
    this.#lastActivityMs = clock.monotonicMs();
    // Request only one chunk until the first response reveals the file size.
    const fileEnd = this.#fileBytes ?? this.#writtenOffset + 1;
    const close = Math.min(fileEnd, this.#writtenOffset + limits.transferChunksMax * limits.transferChunkBytes);
    while (this.phase === 'fetching' && this.#requestedOffset < close) {
      this.#requestChunk(this.#requestedOffset, limits.transferChunkBytes);
      this.#requestedOffset += limits.transferChunkBytes;
    }
  }

  /**
   * Sends a zero-length probe if the transfer has stalled. The probe also acts as a keep-alive: a slow network, a slow
   * disk or verifying a large file can each outlast the leader's timeout for a silent follower.
   */
  onTimer(nowMs: number): void {
    if (this.phase === 'opening' || this.phase === 'over') return;
    if (nowMs - this.#lastActivityMs < this.#context.timing.electionTimeoutMs) return;
    this.#lastActivityMs = nowMs;
    this.#requestChunk(Math.min(this.#requestedOffset, this.#fileBytes ?? this.#requestedOffset), 0);
  }

  #requestChunk(offset: number, length: number): void {
    const { from, index, term } = this.wanted;
    this.#context.transport.sendSnapshotFrame(
      from,
      encodeSnapshotMessage({ kind: 'read', index, term, offset, length }),
    );
  }
}
