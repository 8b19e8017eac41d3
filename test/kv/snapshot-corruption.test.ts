import fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { Op } from '../../src/kv/operations/operations.ts';
import { SnapshotLoader } from '../../src/kv/snapshot.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { sampleOf } from '../support/sweep.ts';
import { Driver, START_MS } from './harness.ts';
import {
  applyAll,
  batchSpec,
  CHUNK_BYTES_MIN,
  describeState,
  drain,
  INITIAL_BATCH,
  LogWriter,
  load,
} from './snapshot-harness.ts';

const CORRUPT = expect.objectContaining({ code: 'SNAPSHOT_DAMAGED' });
/** A corrupt header may also look like an unsupported version. */
const REJECTED = expect.objectContaining({ code: expect.stringMatching(/^(SNAPSHOT_DAMAGED|FORMAT_UNSUPPORTED)$/) });

function chunksOf(specs: Parameters<LogWriter['batch']>[0][], bytesMax: number): Buffer[] {
  const log = new LogWriter();
  const machine = new StateMachine();
  applyAll(
    machine,
    [INITIAL_BATCH, ...specs].map((one) => log.batch(one)),
  );
  return drain(machine.beginSnapshot(), bytesMax);
}

const SAMPLE = chunksOf([], 500);
const [HEADER = Buffer.alloc(0)] = SAMPLE;

/** The file's checksums detect accidental corruption (test/storage/snapshots). These tests assume that they passed. */
describe('a corrupt snapshot', () => {
  it('is rejected if a chunk is missing, duplicated or truncated', () => {
    expect(SAMPLE.length).toBeGreaterThan(5);
    for (const [at, chunk] of SAMPLE.entries()) {
      expect(() => load(SAMPLE.toSpliced(at, 1))).toThrow(REJECTED);
      expect(() => load(SAMPLE.toSpliced(at, 0, chunk))).toThrow(CORRUPT);
      expect(() => load(SAMPLE.with(at, chunk.subarray(0, -1)))).toThrow(CORRUPT);
      expect(() => load(SAMPLE.with(at, chunk.subarray(0, 3)))).toThrow(CORRUPT);
      expect(() => load(SAMPLE.slice(0, at))).toThrow(CORRUPT);
    }
    expect(load(SAMPLE).items).toBe(40);
  });

  it('is either rejected or loaded as a valid state', { tags: 'long' }, () => {
    let rejected = 0;
    let accepted = 0;
    const change = fc.record({ at: fc.nat(), offset: fc.nat(80), byte: fc.nat(255), drop: fc.nat(12) });
    const mangled = (chunks: Buffer[], changes: { at: number; offset: number; byte: number; drop: number }[]) => {
      for (const { at, offset, byte, drop } of changes) {
        const index = at % chunks.length;
        const chunk = chunks[index];
        if (chunk === undefined || chunk.length <= 5) continue;
        chunk.writeUInt8(byte, 4 + (offset % (chunk.length - 4)));
        if (drop === 0) chunks[index] = chunk.subarray(0, chunk.length - 1);
        if (drop === 1) chunks.splice(index, 1);
      }
      return chunks.length === 0 ? SAMPLE : chunks;
    };
    fc.assert(
      fc.property(
        fc.array(batchSpec, { maxLength: 4 }),
        fc.integer({ min: CHUNK_BYTES_MIN, max: 900 }),
        fc.array(change, { minLength: 1, maxLength: 2 }),
        (specs, bytesMax, changes) => {
          try {
            const machine = load(mangled(chunksOf(specs, bytesMax), changes));
            accepted++;
            expect(describeState(load(drain(machine.beginSnapshot())))).toEqual(describeState(machine));
            expect(machine.nextEventMs()).toBeGreaterThan(0);
          } catch (error) {
            if (!(error instanceof RaftkvError)) throw error;
            rejected++;
            expect(['SNAPSHOT_DAMAGED', 'FORMAT_UNSUPPORTED']).toContain(error.code);
          }
        },
      ),
      { numRuns: sampleOf(500) },
    );
    expect(rejected).toBeGreaterThan(sampleOf(50));
    expect(accepted).toBeGreaterThan(sampleOf(10));
  });

  it('is rejected if it has a field that no valid state can have', () => {
    const [, first = HEADER] = SAMPLE;
    const header = (write: (bytes: Buffer) => void) => changed(HEADER, write, ...SAMPLE.slice(1));
    const item = (write: (bytes: Buffer) => void) => [HEADER, ...changed(first, write, ...SAMPLE.slice(2))];
    const changed = (chunk: Buffer, write: (bytes: Buffer) => void, ...rest: Buffer[]) => {
      const copy = Buffer.from(chunk);
      write(copy);
      return [copy, ...rest];
    };
    const invalid: Buffer[][] = [
      header((bytes) => bytes.writeDoubleLE(Number.NaN, 8)),
      header((bytes) => bytes.writeDoubleLE(-1, 8)),
      header((bytes) => bytes.writeDoubleLE(START_MS, 16)),
      header((bytes) => bytes.writeUInt32LE(0x20_0000, 28)),
      header((bytes) => bytes.writeUInt32LE(41, 40)),
      header((bytes) => bytes.writeUInt32LE(1, 48)),
      header((bytes) => bytes.writeUInt32LE(2, 56)),
      header((bytes) => bytes.writeUInt32LE(1, 60)),
      header((bytes) => bytes.writeUInt32LE(0, 64)),
      header((bytes) => bytes.writeUInt32LE(1, 68)),
      header((bytes) => bytes.writeUInt32LE(0, 72)),
      header((bytes) => bytes.writeUInt32LE(0x20_0000, 76)),
      header((bytes) => bytes.writeUInt32LE(0, 80)),
      header((bytes) => bytes.writeUInt32LE(0x1_0000, 84)),
      header((bytes) => bytes.writeUInt32LE(0x20_0000, 92)),
      item((bytes) => bytes.writeUInt8(0, 4)),
      item((bytes) => bytes.writeUInt8(251, 4)),
      item((bytes) => bytes.writeUInt8(4, 5)),
      item((bytes) => bytes.writeUInt8(1, 6)),
      item((bytes) => bytes.writeDoubleLE(0, 24)),
      item((bytes) => bytes.writeDoubleLE(Number.NaN, 24)),
      item((bytes) => bytes.writeDoubleLE(Number.POSITIVE_INFINITY, 32)),
    ];
    for (const chunks of invalid) expect(() => load(chunks)).toThrow(CORRUPT);

    const withoutItems = header((bytes) => bytes.fill(0, 40, 56)).slice(0, 1);
    const brokenOff = item((bytes) => bytes.writeUInt32LE(1000, 12)).slice(1, 2);
    expect(load(withoutItems).items).toBe(0);
    expect(() => load([...withoutItems, ...brokenOff])).toThrow(CORRUPT);

    const twice = Buffer.concat([HEADER, HEADER.subarray(64)]);
    twice.writeUInt32LE(2, 56);
    expect(() => load([twice, ...SAMPLE.slice(1)])).toThrow(CORRUPT);
    twice.writeUInt32LE(8, 64);
    expect(load([twice, ...SAMPLE.slice(1)]).items).toBe(40);

    const ofAnotherVersion = header((bytes) => bytes.writeUInt32LE(99, 4));
    expect(() => load(ofAnotherVersion)).toThrow(expect.objectContaining({ code: 'FORMAT_UNSUPPORTED' }));
  });

  it('is rejected if it has two items with the same key', () => {
    const driver = new Driver();
    driver.runAll(['a', 'b'].map((key) => ({ op: Op.set, key, value: 'x' })));
    const [header = HEADER, items = HEADER] = drain(driver.machine.beginSnapshot());
    const keyAt = items.indexOf('b', 4, 'latin1');
    items.write('a', keyAt);
    expect(() => load([header, items])).toThrow(CORRUPT);
  });

  it('is rejected if it is empty, has only a header, or is random bytes', () => {
    expect(() => new SnapshotLoader().finish()).toThrow(CORRUPT);
    expect(() => load(SAMPLE.slice(0, 1))).toThrow(CORRUPT);
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        expect(() => load([Buffer.from(bytes)])).toThrow(REJECTED);
      }),
    );
  });

  it('neither uses the memory that it claims to need nor affects the existing state', () => {
    const driver = new Driver();
    driver.run({ op: Op.set, key: 'mine', value: 'x' });
    const before = describeState(driver.machine);
    const claims = Buffer.from(SAMPLE[1] ?? HEADER);
    claims.writeUInt32LE(255 * 1024 * 1024, 12);
    const loader = new SnapshotLoader();
    const bytesBefore = process.memoryUsage.rss();
    for (const chunk of [HEADER, claims]) loader.push(chunk);
    expect(loader.items).toBe(0);
    expect(() => loader.finish()).toThrow(CORRUPT);
    claims.writeUInt32LE(0xffff_ffff, 12);
    const another = new SnapshotLoader();
    another.push(HEADER);
    expect(() => another.push(claims)).toThrow(CORRUPT);
    expect(process.memoryUsage.rss() - bytesBefore).toBeLessThan(50e6);
    expect(describeState(driver.machine)).toEqual(before);
  });

  it('reports how many items have been loaded', () => {
    const loader = new SnapshotLoader();
    expect(loader.items).toBe(0);
    for (const chunk of SAMPLE.slice(0, -1)) loader.push(chunk);
    expect(loader.items).toBeGreaterThan(30);
  });
});

describe('the snapshot format', () => {
  it('does not change for version 2', () => {
    const driver = new Driver();
    driver.run({ op: Op.set, key: 'key', value: 'value', flags: 7, exptime: 60 });
    driver.run({ op: Op.flushAll, arg: 90n });
    const chunks = drain(driver.machine.beginSnapshot()).map((chunk) => chunk.toString('hex'));
    expect(chunks).toEqual([
      '9ad434650200000000008056febc78420000796cfebc7842' +
        '0100000000000000010000000000000001000000000000000800000000000000' +
        '0100000000000000' +
        '0100000000000000' +
        '010000000000000001000000000000000200000000000000',
      'acbe7b81' + '0300000007000000050000000000000001000000' + '00002665febc784200000040fc54d9c1' + '6b657976616c7565',
    ]);
    expect(load(chunks.map((hex) => Buffer.from(hex, 'hex'))).hash()).toBe(driver.machine.hash());
  });
});
