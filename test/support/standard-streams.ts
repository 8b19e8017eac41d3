import { Writable } from 'node:stream';
import { onTestFinished, vi } from 'vitest';

/** Changes the standard streams of the test's process until the test ends, for commands that run in it. */

/** Makes standard error look like a terminal. */
export function showErrorsInTerminal(): void {
  const { stderr } = process;
  const { isTTY } = stderr;
  stderr.isTTY = true;
  onTestFinished(() => {
    stderr.isTTY = isTTY;
  });
}

/** A pipe whose reader takes nothing until `resume` is called, or takes everything at intervals. */
export class SlowReader extends Writable {
  /** The most output that has waited for this reader. */
  unreadBytesMax = 0;
  text = '';
  #takeNext: (() => void) | null = null;
  #isResumed = false;

  /** Replaces a standard stream. */
  constructor(name: 'stdout' | 'stderr', intervalMs?: number) {
    super();
    const spy = vi.spyOn(process, name, 'get').mockReturnValue(this as never);
    const timer = intervalMs === undefined ? undefined : setInterval(() => this.#takeAll(), intervalMs);
    onTestFinished(() => {
      clearInterval(timer);
      spy.mockRestore();
    });
  }

  override _write(chunk: Buffer, _: string, done: () => void): void {
    this.text += chunk;
    if (this.#isResumed) done();
    else this.#takeNext = done;
  }

  resume(): void {
    this.#takeAll();
    this.#isResumed = true;
  }

  #takeAll(): void {
    this.unreadBytesMax = Math.max(this.unreadBytesMax, this.writableLength);
    for (let take = this.#takeNext; take !== null; take = this.#takeNext) {
      this.#takeNext = null;
      take();
    }
  }
}
