/** The key that the client library reads to check a node's health. Every user may request it: see `Command.probe`. */
export const PROBE_KEY = 'raftkv:probe';
