import { runInNewContext } from 'node:vm';
import { describe, expect, it, vi } from 'vitest';
import { RaftkvError } from '../../src/base/errors.ts';
import { explainFileError } from '../../src/base/file-errors.ts';

describe('errors', () => {
  it('are instances of RaftkvError across two copies of the package', async () => {
    const copy = await vi.importActual<{ RaftkvError: typeof RaftkvError }>('../../src/base/errors.ts?copy');
    expect(copy.RaftkvError).not.toBe(RaftkvError);
    expect(new copy.RaftkvError('NOT_DONE', 'x') instanceof RaftkvError).toBe(true);
    expect([new Error('x'), null, 'x'].some((value) => value instanceof RaftkvError)).toBe(false);
  });

  it('are not instances of a subclass that did not create them', () => {
    class Closed extends RaftkvError {}
    expect(new RaftkvError('NOT_DONE', 'x') instanceof Closed).toBe(false);
    expect(new Closed('NOT_DONE', 'x') instanceof Closed).toBe(true);
  });

  it('from the file system are explained even if they come from another realm, as under Jest', () => {
    const cause = runInNewContext(
      "Object.assign(new Error('x'), { code: 'ENOENT', path: '/missing', syscall: 'open' })",
    );
    expect(explainFileError(cause)?.code).toBe('FILE_MISSING');
  });
});
