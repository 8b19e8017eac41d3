/**
 * The block between the header and the key of a write that has a request ID (batch.ts):
 *
 * ```
 *  0  16  id           equal for all copies of a request
 * 16   8  fingerprint  tells a copy from another request with the same id
 * 24  u32 epoch        an epoch from before this copy reached its node (request-records.ts)
 * 28  u8  mayWait      1 if the request goes on waiting for its lock when its condition fails; otherwise 0
 * 29  u8  op           the actual operation
 * ```
 */
export const REQUEST_BLOCK_BYTES = 30;
export const ID_BYTES = 16;
export const FINGERPRINT_BYTES = 8;
export const EPOCH_OFFSET = 24;
export const MAY_WAIT_OFFSET = 28;
