import type { Mutant } from './mutant.ts';

/** Bugs in the client port. */
export const serverMutants: readonly Mutant[] = [
  {
    name: 'copy-without-leader',
    fault: 'reports a mirror as current without confirming that with the leader',
    file: 'server/clients/handlers.ts',
    within: 'startRead',
    find: 'pendingReads.add(slot, replica);',
    replace: "if (slot.argument?.kind !== 'listing') pendingReads.add(slot, replica);",
  },
  {
    name: 'read-unconfirmed',
    fault: 'serves reads from its applied state without confirming them with the leader',
    file: 'server/clients/pending-reads.ts',
    within: 'add',
    find: 'slot.requestReadConfirmation(replica);',
    replace: 'slot.ownsReadConfirmation = true;',
  },
  {
    name: 'read-goes-by-old-confirmation',
    fault: 'serves reads with a confirmation that was requested before they arrived',
    file: 'server/clients/pending-reads.ts',
    within: 'beginPass',
    find: 'this.#confirmingSlot = null;',
    replace: '',
  },
  {
    name: 'write-overtakes-read',
    fault: 'proposes a write before the preceding reads are executed',
    file: 'server/clients/pipeline.ts',
    within: '#proposeEarlierReads',
    find: 'return pendingReads.propose(this.#queue, replica, this.hasCapacity);',
    replace: 'return true;',
  },
  {
    name: 'refused-and-done',
    fault: 'rejects a write because it is shutting down, but executes it anyway',
    file: 'server/clients/pipeline.ts',
    within: 'submit',
    find: "return this.#queueStatus('stopping', request);",
    replace: `this.#queueStatus('stopping', request);
if (commandKindOf(command) !== 'write') return true;
request.noreply = true;`,
  },
  {
    name: 'reply-to-another-request',
    fault: 'frees a slot whose result is still pending, so that another request receives the result',
    file: 'server/clients/pipeline.ts',
    within: 'abandon',
    find: `if (slot.pendingResultCount > 0) slot.abandon();
      else this.#host.slots.release(slot);`,
    replace: 'slot.pendingResultCount = 0; this.#host.slots.release(slot);',
  },
  {
    name: 'timeout-says-stored',
    fault: 'reports success for a write that timed out',
    file: 'server/protocols/text-replies.ts',
    within: 'WRITE_FAILURES',
    find: 'timeout: replies.WRITE_TIMED_OUT',
    replace: "timeout: Buffer.from('STORED\\r\\n')",
  },
  {
    name: 'parts-passed',
    fault: 'proposes a request before all parts of the preceding write',
    file: 'server/clients/pipeline.ts',
    within: '#execute',
    find: '|| commandSplitter.isInParts(slot)',
    replace: '',
  },
  {
    name: 'refused-says-stored',
    fault: 'reports success for a write that was rejected because the disk is full',
    file: 'server/protocols/text-replies.ts',
    within: 'WRITE_FAILURES',
    find: 'diskFull: replies.WRITE_REFUSED_DISK_FULL',
    replace: "diskFull: Buffer.from('STORED\\r\\n')",
  },
];
