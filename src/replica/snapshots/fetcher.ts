import { RaftkvError } from '../../base/errors.ts';
import type { StateMachine } from '../../kv/state-machine.ts';
import { type Input, NO_NODE, type NodeId, type WantSnapshot } from '../../raft/state/types.ts';
import { isDiskFull } from '../../storage/disk/disk.ts';
import type { SnapshotReceiver } from '../../storage/snapshots/types.ts';
import type { Applier } from '../applying/applier.ts';
import { Component } from '../component.ts';
import type { Loop } from '../node-loop.ts';
import type { ContextWithMutable, Parts } from '../parts.ts';
import { encodeBulk, type SnapshotChunkMessage, type SnapshotGone } from './bulk-wire.ts';
import { StateLoader } from './state-loader.ts';

/** The pause after a transfer that found the disk full, or whose file did not verify. */
const RETRY_DELAY_MS = 1_000;

/** A snapshot that is verified and durable: the input that tells the core of it, and the state in it. */
interface FetchedSnapshot {
  readonly input: Input;
  readonly state: StateMachine;
}

type Outcome = FetchedSnapshot | 'abandoned' | 'failed';

/**
 * The follower's side of InstallSnapshot (§5.1): fetches the file that the leader offers, verifies it, loads the state
 * from it, and installs that. `#fetch` has these steps in their order. What has arrived survives a lost link.
 */
export class SnapshotFetcher extends Component<ContextWithMutable<'snapshots'>> {
  readonly #applier: Pick<Applier, 'install'>;
  /** The newest transfer. It may be over. */
  #transfer: SnapshotTransfer | null = null;
  /** Resolves when all transfers are done. They run one after the other, because they may write the same file. */
  #work: Promise<void> = Promise.resolve();
  /** The node whose file has partly arrived. Another node's snapshot of the same entry is a different file. */
  #partialFileSender: NodeId = NO_NODE;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(parts: ContextWithMutable<'snapshots'>, loop: Loop, applier: Pick<Applier, 'install'>) {
    super(parts, loop);
    this.#applier = applier;
  }

  /** How much of a snapshot has arrived, in words; empty if this node fetches none. */
  get progress(): string {
    return this.#transfer?.progress ?? '';
  }

  /** The transfer that waits for pieces, if there is one. */
  get #fetching(): SnapshotTransfer | null {
    return this.#transfer?.phase === 'fetching' ? this.#transfer : null;
  }

  /** The leader offers a snapshot. It repeats the offer until this node has the snapshot. */
  handleOffer(wanted: WantSnapshot): void {
    if (this.#fetching !== null && !isSameOffer(this.#fetching.wanted, wanted)) this.#fetching.close();
    const isBusy = this.#transfer !== null && this.#transfer.phase !== 'over';
    if (isBusy || this.parts.clock.monotonicMs() < this.#notBeforeMs) return;
    const transfer = new SnapshotTransfer(this.parts, wanted);
    this.#transfer = transfer;
    const fetched = this.#work.then(() => this.#fetch(transfer));
    this.#work = this.loop.runInBackground(fetched, (outcome) => {
      transfer.close();
      if (outcome === 'failed') this.#notBeforeMs = this.parts.clock.monotonicMs() + RETRY_DELAY_MS;
      else if (outcome !== 'abandoned') this.#install(outcome);
    });
  }

  /**
   * One action installs a snapshot, so no entry is applied in between:
   *
   *   1. The core decides whether it still needs it. If its log disagrees, the step resets the log file (`Persister`).
   *   2. The state machine takes the new state.
   *   3. The loop notifies the components: `snapshotInstalled`, then `entriesApplied`.
   */
  #install({ input, state }: FetchedSnapshot): void {
    if (this.loop.step(input).install !== null) this.#applier.install(state);
  }

  async #fetch(transfer: SnapshotTransfer): Promise<Outcome> {
    const { logger } = this.parts;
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
      // A full disk, and a file that this node can't use, end only this transfer.
      const isBadFile = error instanceof RaftkvError && error.code !== 'INVARIANT_BROKEN';
      if (!isDiskFull(error) && !isBadFile) throw error;
      logger.warn({ err: error }, 'fetching the snapshot failed; retrying');
      await file?.abandon();
      return 'failed';
    }
  }

  /** Opens the file that receives the snapshot, with the pieces that the same node has sent before. */
  async #openFile({ from, index, term }: WantSnapshot): Promise<SnapshotReceiver> {
    const { snapshots } = this.parts;
    let file = await snapshots.receive(index, term);
    if (file.byteLength > 0 && this.#partialFileSender !== from) {
      await file.abandon();
      file = await snapshots.receive(index, term);
    }
    this.#partialFileSender = from;
    return file;
  }

  /** Verifies the file, makes it durable, and loads its state. */
  async #load(file: SnapshotReceiver, wanted: WantSnapshot): Promise<Outcome> {
    const { meta, clock, logger } = this.parts;
    const startedMs = clock.monotonicMs();
    const loader = new StateLoader(meta.clusterId);
    const { index, term, logDigest, byteLength } = await file.finish({
      chunk: (bytes) => {
        loader.chunk(bytes);
        return this.loop.waitForTimeSlice();
      },
      end: (head) => {
        // A leader has all that is committed. If its log disagrees with the snapshot, the snapshot is forged.
        if (this.core.leading !== null || this.loop.stopReason !== null)
          throw new RaftkvError('MESSAGE_INVALID', 'this node leads by now, or has ended, so it needs no snapshot');
        loader.end(head);
      },
    });
    // This node has meanwhile written a newer snapshot itself. The leader learns that with its next offer.
    if (index !== wanted.index) return 'abandoned';
    const tookMs = Math.round(clock.monotonicMs() - startedMs);
    logger.info({ index, bytes: byteLength, tookMs }, 'verified and loaded a snapshot');
    const { configuration, stateMachine: state } = loader.loaded;
    return { input: { kind: 'snapshotReceived', index, term, configuration, logDigest }, state };
  }

  receive(from: NodeId, message: SnapshotChunkMessage | SnapshotGone): void {
    const transfer = this.#fetching;
    if (transfer === null || !isSameOffer(transfer.wanted, { from, index: message.index, term: message.term })) return;
    // If the leader has dropped this snapshot, it will offer another one.
    if (message.kind === 'gone') transfer.close();
    else transfer.receive(message);
  }

  /** There is a new bulk link to `peer`. */
  snapshotConnectionUp(peer: NodeId): void {
    if (this.#fetching?.wanted.from === peer) this.#fetching.resendRequests();
  }

  /** Without a leader a transfer goes on, because heartbeats come late on a line that is full with it. */
  override onTimer(nowMs: number): void {
    const { leader } = this.core;
    if (leader !== NO_NODE && leader !== this.#fetching?.wanted.from) this.#fetching?.close();
    this.#transfer?.onTimer(nowMs);
  }

  override replicaStopped(): void {
    this.#transfer?.close();
  }
}

function isSameOffer(a: WantSnapshot, b: WantSnapshot): boolean {
  return a.from === b.from && a.index === b.index && a.term === b.term;
}

const MB = 1_000_000;

/**
 * Asks the leader for the pieces of one snapshot file, a few ahead of those that are written, and hands them out in
 * order.
 *
 * No time limit can tell a lost piece from a slow line, and to ask for a piece twice makes a slow line slower. So when
 * nothing has come for an election timeout, the follower asks for zero bytes. Answers keep their order: a piece that is
 * missing when that answer comes was lost, and is asked for again.
 */
class SnapshotTransfer {
  readonly wanted: WantSnapshot;
  /** `opening`: waits for `begin`. `complete`: all pieces have come. Any phase may lead to `over`. */
  phase: 'opening' | 'fetching' | 'complete' | 'over' = 'opening';
  readonly #parts: Parts;
  /** Offsets in the file: `#writtenTo ≤ #receivedTo ≤ #askedTo`. */
  #writtenTo = 0;
  #receivedTo = 0;
  #requestedTo = 0;
  /** The length of the whole file; null until the first piece tells it. */
  #fileBytes: number | null = null;
  /** The pieces that have come, and were not given to the writer yet. */
  readonly #chunks: Buffer[] = [];
  #wakeWriter = (): void => {};
  /** When something last came or was written, or the leader was asked whether it is there. */
  #lastActivityMs = 0;

  constructor(parts: Parts, wanted: WantSnapshot) {
    this.#parts = parts;
    this.wanted = wanted;
  }

  /** How much has come, in words; empty unless the transfer is under way. */
  get progress(): string {
    if (this.phase === 'opening' || this.phase === 'over') return '';
    const [received, all] = [this.#receivedTo, this.#fileBytes ?? 0].map((bytes) => (bytes / MB).toFixed(1));
    return `it has received ${received} of ${all} MB of a snapshot`;
  }

  /** Asks for the file from `offset` on. An earlier transfer has brought what is before that. */
  start(offset: number): void {
    this.phase = 'fetching';
    this.#writtenTo = offset;
    this.#receivedTo = offset;
    this.resendRequests();
  }

  close(): void {
    this.phase = 'over';
    this.#chunks.length = 0;
    this.#wakeWriter();
  }

  /** Resolves with the next piece to write, or with undefined if no more will come. */
  async nextChunk(): Promise<Buffer | undefined> {
    if (this.phase === 'fetching' && this.#chunks.length === 0) {
      await new Promise<void>((resolve) => {
        this.#wakeWriter = resolve;
      });
    }
    return this.#chunks.shift();
  }

  /** The piece that `nextPiece` has given is written. */
  markWritten(bytes: number): void {
    this.#writtenTo += bytes;
    this.#fillRequestWindow();
  }

  receive({ offset, bytes, byteLength }: SnapshotChunkMessage): void {
    const { clock, limits } = this.#parts;
    // Even a piece that came before shows that answers are on their way. Asking again would only bring more of them.
    this.#lastActivityMs = clock.monotonicMs();
    if (bytes.length === 0) {
      if (offset > this.#receivedTo) this.resendRequests();
      return;
    }
    // A piece from another place in the file answers a question that was asked before a link was lost.
    if (offset !== this.#receivedTo) return;
    // A sender that does not wait for questions could fill the memory.
    if (bytes.length > limits.transferPieceBytes || this.#chunks.length >= limits.transferPiecesMax) return;
    this.#chunks.push(bytes);
    this.#fileBytes = byteLength;
    this.#receivedTo += bytes.length;
    this.#requestedTo = Math.max(this.#requestedTo, this.#receivedTo);
    if (this.#receivedTo >= byteLength) this.phase = 'complete';
    this.#wakeWriter();
  }

  /** The questions that have no answer yet are lost. */
  resendRequests(): void {
    this.#requestedTo = this.#receivedTo;
    this.#fillRequestWindow();
  }

  #fillRequestWindow(): void {
    const { clock, limits } = this.#parts;
    this.#lastActivityMs = clock.monotonicMs();
    // Until the first piece tells how long the file is, one is enough.
    const fileEnd = this.#fileBytes ?? this.#writtenTo + 1;
    const close = Math.min(fileEnd, this.#writtenTo + limits.transferPiecesMax * limits.transferPieceBytes);
    while (this.phase === 'fetching' && this.#requestedTo < close) {
      this.#requestChunk(this.#requestedTo, limits.transferPieceBytes);
      this.#requestedTo += limits.transferPieceBytes;
    }
  }

  /**
   * Asks for zero bytes if nothing has moved. That also shows the leader that this follower is still there: a slow
   * line, a slow disk and the verification of a large file can all take longer than a leader waits for a silent one.
   */
  onTimer(nowMs: number): void {
    if (this.phase === 'opening' || this.phase === 'over') return;
    if (nowMs - this.#lastActivityMs < this.#parts.timing.electionTimeoutMs) return;
    this.#lastActivityMs = nowMs;
    this.#requestChunk(Math.min(this.#requestedTo, this.#fileBytes ?? this.#requestedTo), 0);
  }

  #requestChunk(offset: number, length: number): void {
    const { from, index, term } = this.wanted;
    this.#parts.transport.sendBulk(from, encodeBulk({ kind: 'read', index, term, offset, length }));
  }
}
