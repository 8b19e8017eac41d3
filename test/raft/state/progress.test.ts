import { describe, expect, it } from 'vitest';
import { type FlowLimits, Progress } from '../../../src/raft/state/progress.ts';

const LIMITS: FlowLimits = { inflightMessagesMax: 3, inflightBytesMax: 100 };

/** A follower that has acknowledged entries up to `matchIndex`. */
function replicating(matchIndex: number): Progress {
  const progress = new Progress(matchIndex + 1, LIMITS, 0);
  progress.recordAck(matchIndex, 0);
  return progress;
}

describe('follower progress', () => {
  it('starts in probe, with one append in flight at a time', () => {
    const progress = new Progress(5, LIMITS, 0);
    expect(progress.canSend).toBe(true);
    progress.recordSent(6, 10);
    expect(progress.canSend).toBe(false);
    expect(progress.nextIndex).toBe(5);
  });

  it('allows another probe after a heartbeat response, in case the first was lost', () => {
    const progress = new Progress(5, LIMITS, 0);
    progress.recordSent(4, 0);
    progress.recordHeartbeatReply();
    expect(progress.canSend).toBe(true);
  });

  it('pipelines appends after the first acknowledgment', () => {
    const progress = new Progress(5, LIMITS, 0);
    progress.recordSent(6, 10);
    expect(progress.recordAck(6, 0)).toBe(true);
    expect(progress).toMatchObject({ state: 'replicate', matchIndex: 6, nextIndex: 7 });
    progress.recordSent(9, 10);
    expect(progress).toMatchObject({ matchIndex: 6, nextIndex: 10, canSend: true });
  });

  it('pauses at the in-flight message limit, and resumes on an acknowledgment', () => {
    const progress = replicating(0);
    for (const last of [1, 2, 3]) progress.recordSent(last, 1);
    expect(progress.canSend).toBe(false);
    progress.recordAck(1, 0);
    expect(progress.canSend).toBe(true);
  });

  it('pauses at the in-flight byte limit, and resumes on an acknowledgment', () => {
    const progress = replicating(0);
    progress.recordSent(1, 60);
    progress.recordSent(2, 60);
    expect(progress.canSend).toBe(false);
    progress.recordAck(1, 0);
    expect(progress.canSend).toBe(true);
  });

  it('treats acknowledgments as cumulative', () => {
    const progress = replicating(0);
    for (const last of [1, 2, 3]) progress.recordSent(last, 40);
    progress.recordAck(3, 0);
    for (const last of [4, 5, 6]) {
      expect(progress.canSend).toBe(true);
      progress.recordSent(last, 30);
    }
    expect(progress.canSend).toBe(false);
  });

  it('does not count empty appends as in flight', () => {
    const progress = replicating(4);
    for (let i = 0; i < 10; i++) progress.recordSent(4, 0);
    expect(progress).toMatchObject({ canSend: true, nextIndex: 5 });
  });

  it('never lowers matchIndex on a stale response', () => {
    const progress = replicating(7);
    expect(progress.recordAck(3, 0)).toBe(false);
    expect(progress.recordRejection(5, 2)).toBe(false);
    expect(progress).toMatchObject({ matchIndex: 7, nextIndex: 8, state: 'replicate' });
  });

  it('probes from the hinted index after a rejection', () => {
    const progress = new Progress(11, LIMITS, 0);
    progress.recordSent(10, 0);
    expect(progress.recordRejection(10, 6)).toBe(true);
    expect(progress).toMatchObject({ state: 'probe', nextIndex: 7, canSend: true });
  });

  it('moves back at least one entry per rejection, so that probing terminates', () => {
    const progress = new Progress(4, LIMITS, 0);
    for (let prevIndex = 3; prevIndex > 0; prevIndex--) {
      progress.recordSent(prevIndex, 0);
      expect(progress.recordRejection(prevIndex, 99)).toBe(true);
      expect(progress.nextIndex).toBe(prevIndex);
    }
  });

  it('ignores rejections of earlier probes', () => {
    const progress = new Progress(11, LIMITS, 0);
    progress.recordSent(10, 0);
    expect(progress.recordRejection(10, 6)).toBe(true);
    progress.recordSent(6, 0);
    expect(progress.recordRejection(10, 2)).toBe(false);
    expect(progress).toMatchObject({ nextIndex: 7, canSend: false });
  });

  it('probes from matchIndex when a pipelined append is rejected', () => {
    const progress = replicating(4);
    progress.recordSent(8, 50);
    progress.recordSent(9, 50);
    expect(progress.canSend).toBe(false);
    expect(progress.recordRejection(8, 3)).toBe(true);
    expect(progress).toMatchObject({ state: 'probe', nextIndex: 5, canSend: true });
  });

  it('sends nothing while disconnected, and probes immediately on reconnect', () => {
    const progress = replicating(4);
    progress.recordSent(9, 50);
    progress.recordDisconnect(0);
    expect(progress).toMatchObject({ state: 'probe', nextIndex: 5, canSend: false, isConnected: false });
    progress.recordConnect(0);
    expect(progress).toMatchObject({ state: 'probe', nextIndex: 5, canSend: true, isConnected: true });
  });

  it('pauses during a disk read, and abandons the read when probing restarts', () => {
    const progress = replicating(4);
    progress.readingBack = true;
    expect(progress.canSend).toBe(false);
    progress.recordConnect(0);
    expect(progress).toMatchObject({ readingBack: false, canSend: true });
  });

  it('sends no appends in the snapshot state, regardless of responses', () => {
    const progress = replicating(4);
    progress.recordSent(9, 50);
    progress.becomeSnapshot(20, 0);
    expect(progress).toMatchObject({ state: 'snapshot', pendingSnapshot: 20, nextIndex: 21, matchIndex: 4 });
    progress.recordHeartbeatReply();
    expect(progress.canSend).toBe(false);
    expect(progress.recordRejection(9, 3)).toBe(false);
    expect(progress.recordRejection(20, 3)).toBe(false);
    expect(progress).toMatchObject({ state: 'snapshot', canSend: false });
  });

  it('resumes after an acknowledged snapshot, with nothing in flight', () => {
    const progress = replicating(4);
    for (const last of [5, 6, 7]) progress.recordSent(last, 40);
    progress.becomeSnapshot(20, 0);
    expect(progress.recordAck(20, 15)).toBe(true);
    expect(progress).toMatchObject({ state: 'replicate', pendingSnapshot: 0, nextIndex: 21, matchIndex: 20 });
    expect(progress.canSend).toBe(true);
  });

  it('skips the snapshot if the follower reaches the start of the log some other way', () => {
    const progress = new Progress(5, LIMITS, 0);
    progress.becomeSnapshot(20, 0);
    expect(progress.recordAck(14, 15)).toBe(true);
    expect(progress).toMatchObject({ state: 'snapshot', matchIndex: 14, nextIndex: 21 });
    expect(progress.recordAck(15, 15)).toBe(true);
    expect(progress).toMatchObject({ state: 'replicate', matchIndex: 15, nextIndex: 16 });
  });

  it('resumes past the snapshot if the follower has more entries', () => {
    const progress = new Progress(5, LIMITS, 0);
    progress.becomeSnapshot(20, 0);
    expect(progress.recordAck(30, 15)).toBe(true);
    expect(progress).toMatchObject({ state: 'replicate', matchIndex: 30, nextIndex: 31 });
  });

  it('probes from the start of the log after a disconnect during a snapshot transfer', () => {
    const progress = replicating(4);
    progress.becomeSnapshot(20, 0);
    progress.recordDisconnect(15);
    expect(progress).toMatchObject({ state: 'probe', pendingSnapshot: 0, nextIndex: 16, canSend: false });
    progress.recordConnect(15);
    expect(progress).toMatchObject({ state: 'probe', nextIndex: 16, canSend: true });
  });

  it('probes again after a stalled transfer, but never below matchIndex', () => {
    const progress = replicating(17);
    progress.becomeSnapshot(20, 0);
    progress.probeAgain(15);
    expect(progress).toMatchObject({ state: 'probe', pendingSnapshot: 0, nextIndex: 18, canSend: true });
  });

  it('retains the log after a snapshot until a catch-up phase takes less than an election timeout', () => {
    const progress = replicating(4);
    expect(progress.retainLogAfter).toBe(Infinity);
    progress.becomeSnapshot(20, 100);
    progress.tickCatchUp(160, 70, 10);
    expect(progress.retainLogAfter).toBe(20);
    progress.recordAck(20, 15);
    expect(progress.retainLogAfter).toBe(20);
    // The snapshot took 60 ticks, so the first catch-up phase can take as long.
    progress.tickCatchUp(160, 70, 10);
    progress.recordAck(69, 20);
    progress.tickCatchUp(220, 110, 10);
    expect(progress.retainLogAfter).toBe(69);
    progress.recordAck(70, 20);
    progress.tickCatchUp(220, 110, 10);
    progress.recordAck(110, 20);
    progress.tickCatchUp(230, 115, 10);
    expect(progress.retainLogAfter).toBe(110);
    progress.recordAck(115, 20);
    progress.tickCatchUp(239, 116, 10);
    expect(progress.retainLogAfter).toBe(Infinity);
  });

  it('stops retaining the log when a catch-up phase takes longer than the previous one', () => {
    const progress = replicating(4);
    progress.becomeSnapshot(20, 100);
    progress.recordAck(20, 15);
    progress.tickCatchUp(130, 50, 10);
    progress.recordAck(50, 20);
    progress.tickCatchUp(150, 90, 10);
    progress.recordAck(89, 20);
    progress.tickCatchUp(170, 110, 10);
    expect(progress.retainLogAfter).toBe(89);
    progress.tickCatchUp(171, 110, 10);
    expect(progress.retainLogAfter).toBe(Infinity);
  });

  it('allows each phase at least an election timeout, however fast the snapshot was', () => {
    const progress = replicating(4);
    progress.becomeSnapshot(20, 100);
    progress.recordAck(20, 15);
    progress.tickCatchUp(101, 50, 10);
    progress.tickCatchUp(111, 50, 10);
    expect(progress.retainLogAfter).toBe(20);
    progress.tickCatchUp(112, 50, 10);
    expect(progress.retainLogAfter).toBe(Infinity);
  });

  it('stops retaining the log if the follower disconnects or is probed again while catching up', () => {
    for (const lose of [(lost: Progress) => lost.recordDisconnect(15), (lost: Progress) => lost.probeAgain(15)]) {
      const progress = replicating(4);
      progress.becomeSnapshot(20, 100);
      progress.recordAck(20, 15);
      progress.tickCatchUp(130, 50, 10);
      lose(progress);
      expect(progress.retainLogAfter).toBe(Infinity);
    }
  });

  it('abandons a disk read when the follower needs a snapshot instead', () => {
    const progress = replicating(4);
    progress.readingBack = true;
    progress.becomeSnapshot(20, 0);
    expect(progress).toMatchObject({ readingBack: false, canSend: false });
    progress.recordAck(20, 20);
    expect(progress.canSend).toBe(true);
  });
});
