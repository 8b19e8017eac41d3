// Explains that this Node.js is too old. Old versions must be able to parse this file, and the files that load it.

/** The newest function that the bundles need. Testing for it also admits other runtimes, such as Bun and Deno. */
exports.isSupported = typeof process.getBuiltinModule === 'function';

/** Agrees with `engines` in package.json. */
exports.REQUIREMENT = 'Install Node.js 22.3 or later, or Node.js 20.19 or a later 20.x.';

exports.exitAsUnsupported = () => {
  console.error(`raftkv cannot run on Node.js ${process.versions.node}. ${exports.REQUIREMENT}`);
  process.exit(1);
};
