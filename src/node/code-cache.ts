/// <reference lib="es2024.arraybuffer" />
import { closeSync, fstatSync, openSync, readSync, statSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname } from 'node:path';
import { setFlagsFromString } from 'node:v8';
import { Script } from 'node:vm';
import { crc32 } from 'node:zlib';

/**
 * Loads a CommonJS file with the code that V8 has made of it (docs/why/speed.md, "A node starts with compiled code").
 * The build writes that to a file beside it: the code, and then a checksum.
 *
 * V8 refuses code that was made by another version or with other flags. But it would run damaged code, and that of
 * another program of the same length. So the checksum is that of the program, the code and the Node.js that made it.
 */

const CHECKSUM_BYTES = 4;

/** What stands around the text of a CommonJS file. */
const BEFORE = '(function (exports, require, module, __filename, __dirname) { ';
const BEHIND = '\n})';

/** Returns what the file exports. */
export function requireWithCodeCache(file: string): unknown {
  const require = createRequire(file);
  const source = read(file, BEFORE, BEHIND);
  const code = readCode(file, source);
  // Stack traces name source files only if Node.js has loaded the file itself.
  const script = code === undefined || process.sourceMapsEnabled ? null : compile(file, source, code);
  source.buffer.resize(0);
  code?.buffer.resize(0);
  if (script === null) return require(file);
  const module = { exports: {} };
  script.runInThisContext()(module.exports, require, module, file, dirname(file));
  return module.exports;
}

/** Compiles all functions of a CommonJS file for the Node.js that runs this, unless that was done. */
export function writeCodeCache(file: string): void {
  const source = read(file, BEFORE, BEHIND);
  if (readCode(file, source) !== undefined) return;
  setFlagsFromString('--no-lazy');
  const script = compile(file, source);
  // V8 notes the flags that are set when it hands out the code.
  setFlagsFromString('--lazy');
  const code = script.createCachedData();
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32LE(checksumOf(source, code));
  writeFileSync(cacheOf(file), Buffer.concat([code, checksum]));
}

function cacheOf(file: string): string {
  return `${file}.cache`;
}

function compile(filename: string, source: Buffer, cachedData?: Buffer): Script {
  // esbuild writes other characters than ASCII only in comments. As UTF-8, one would double the memory of the text.
  return new Script(source.toString('latin1'), { filename, cachedData });
}

/**
 * Returns the bytes of a file between two texts, in memory that can be given back to the system. An ordinary buffer
 * would stay with the process: 4 MiB for a node's program and its code.
 */
function read(file: string, before = '', behind = ''): Buffer<ArrayBuffer> {
  const descriptor = openSync(file, 'r');
  try {
    const { size } = fstatSync(descriptor);
    const length = before.length + size + behind.length;
    const bytes = Buffer.from(new ArrayBuffer(length, { maxByteLength: length }));
    const start = bytes.write(before);
    bytes.write(behind, start + readSync(descriptor, bytes, start, size, 0));
    return bytes;
  } finally {
    closeSync(descriptor);
  }
}

/** Returns undefined if there is none that fits. */
function readCode(file: string, source: Buffer): Buffer<ArrayBuffer> | undefined {
  try {
    const bytes = read(cacheOf(file));
    const code = bytes.subarray(0, -CHECKSUM_BYTES);
    return bytes.readUInt32LE(code.length) === checksumOf(source, code) ? code : undefined;
  } catch {
    // A program runs without it.
    return undefined;
  }
}

function checksumOf(source: Buffer, code: Buffer): number {
  const { size, mtimeMs } = statSync(process.execPath);
  return crc32(code, crc32(source, crc32(`${process.version} ${process.arch} ${size} ${mtimeMs}`)));
}
