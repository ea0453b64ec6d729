/** Starts worker threads, and works around a V8 bug that lets such a thread crash the process. */
import { setFlagsFromString } from 'node:v8'
import { Worker, type WorkerOptions } from 'node:worker_threads'

/**
 * Starts a thread that runs the module at `url`.
 *
 * Node.js strips TypeScript types with WebAssembly. When threads that use WebAssembly exit and
 * start, V8 can free the same code twice and abort with "Check failed: jit_page". So the
 * process stops collecting WebAssembly code before a thread loads TypeScript. Compiled JavaScript
 * needs no workaround, and changing a flag would invalidate its compile cache.
 */
export function startThread(url: URL, options: WorkerOptions): Worker {
  if (url.pathname.endsWith('.ts')) setFlagsFromString('--no-wasm-code-gc')
  return new Worker(url, options)
}
