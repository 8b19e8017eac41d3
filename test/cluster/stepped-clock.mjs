// Preloaded into a node: each SIGWINCH moves its clock ahead by one epoch of the request records.

const rightNow = Date.now;
let aheadMs = 0;
process.on('SIGWINCH', () => {
  aheadMs += 20_000;
});
Date.now = () => rightNow() + aheadMs;
