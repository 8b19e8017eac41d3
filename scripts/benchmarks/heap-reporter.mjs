import { PerformanceObserver } from 'node:perf_hooks';

// Preloaded into a node: SIGWINCH prints how much is in the heap, and how many garbage collections there have been.

let collections = 0;
new PerformanceObserver((list) => {
  collections += list.getEntries().length;
}).observe({ entryTypes: ['gc'] });
process.on('SIGWINCH', () => {
  console.log(`heap: ${process.memoryUsage().heapUsed} bytes after ${collections} collections`);
});
