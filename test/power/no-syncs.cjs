// Preloaded into the control, which shows that a power cut loses whatever was not synced.
const fs = require('node:fs');

const { open } = fs;
fs.open = (path, flags, ...rest) =>
  open(path, typeof flags === 'number' ? flags & ~fs.constants.O_DSYNC : flags, ...rest);
for (const name of ['fsync', 'fdatasync']) {
  fs[name] = (_descriptor, done) => setImmediate(done, null);
  fs[`${name}Sync`] = () => {};
}
const openHandle = fs.promises.open;
fs.promises.open = async (...args) => Object.assign(await openHandle(...args), { async sync() {} });
require('node:module').syncBuiltinESMExports();
