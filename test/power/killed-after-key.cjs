// Preloaded to kill a command as soon as it has renamed a key into place.
const { promises } = require('node:fs');

const { rename } = promises;
promises.rename = async (from, to) => {
  await rename(from, to);
  if (to.endsWith('.key')) process.kill(process.pid, 'SIGKILL');
};
