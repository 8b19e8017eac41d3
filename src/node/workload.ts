import type { Traffic } from '../transport/peer-socket.ts';
import { processCpuMs } from './resources.ts';

/** If the event loop is active for less of the time, the median message does not wait for it. */
const BUSY_LOOP_SHARE_MIN = 0.5;
/** A process whose event loop is active, but which gets less of a core than this, is starved rather than busy. */
const BUSY_CPU_SHARE_MIN = 0.2;
/** 5 MB per second. Less traffic does not build a lasting queue, even on a 100 Mbit/s network. */
const BUSY_PEER_BYTES_PER_MS_MIN = 5000;

type SentBytes = Pick<Traffic, 'bytesOut'>;

function readProcessTimes() {
  return { atMs: performance.now(), activeMs: performance.eventLoopUtilization().active, cpuMs: processCpuMs() };
}

/** Returns `ReplicaContext.wasBusy`. */
export function watchWorkload(
  peers: () => readonly (SentBytes & { bulk: SentBytes })[],
  readTimes = readProcessTimes,
): () => boolean {
  const peerBytes = () => peers().reduce((sum, { bytesOut, bulk }) => sum + bytesOut + bulk.bytesOut, 0);
  let latest = { bytes: peerBytes(), ...readTimes() };
  return () => {
    const previous = latest;
    latest = { bytes: peerBytes(), ...readTimes() };
    const rate = (name: keyof typeof latest) => (latest[name] - previous[name]) / (latest.atMs - previous.atMs);
    const isComputing = rate('activeMs') >= BUSY_LOOP_SHARE_MIN && rate('cpuMs') >= BUSY_CPU_SHARE_MIN;
    return isComputing || rate('bytes') >= BUSY_PEER_BYTES_PER_MS_MIN;
  };
}
