import type { Model } from '../../support/linearizability/checker.ts';
import type { HttpResponse } from './http.ts';

/** A request, with all its copies. Every value is unique, so `ifValue` stands for the ETag of that value. */
export type Input = { readonly key: string } & (
  | { readonly kind: 'read' }
  | { readonly kind: 'put'; readonly value: string; readonly ifValue?: string | null; readonly respectsQueue?: true }
  | { readonly kind: 'delete'; readonly ifValue?: string }
  /** A transaction that adds 1, if the item exists or `creates` is set. */
  | { readonly kind: 'count'; readonly creates: boolean }
);

/** One item, which is null while it does not exist. */
export const itemModel: Model<string | null, Input, HttpResponse> = {
  init: () => null,
  step(value, input, response) {
    const { next, status, body } = outcomeOf(value, input);
    if (response === undefined) return next;
    // A quota depends on other keys, and a lock's queue on other requests.
    if (response.status === 507 || (response.status === 412 && 'respectsQueue' in input)) return value;
    return response.status === status && (body?.(response.body) ?? true) ? next : undefined;
  },
  isReadOnly: ({ kind }, { status }) => kind === 'read' || status >= 400,
  inputKey: (input) => JSON.stringify(input),
  key: (value) => JSON.stringify(value),
};

function outcomeOf(value: string | null, input: Input) {
  const outcome = (next: string | null, status: number, body?: (text: string) => boolean) => ({ next, status, body });
  if ('ifValue' in input && input.ifValue !== value) return outcome(value, 412);
  switch (input.kind) {
    case 'read':
      return value === null ? outcome(value, 404) : outcome(value, 200, (text) => text === value);
    case 'put':
      return outcome(input.value, 204);
    case 'delete':
      return outcome(null, value === null ? 404 : 204);
    case 'count': {
      if (value === null && !input.creates) return outcome(value, 409);
      const sum = `${Number(value) + 1}`;
      return outcome(sum, 200, (text) => JSON.parse(text).results[0] === sum);
    }
  }
}
