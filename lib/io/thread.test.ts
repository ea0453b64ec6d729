/**
 * Tests the workaround for a crash in V8. The crash itself is too rare for a test, so these tests
 * check that its cause, the garbage collection of WebAssembly code, does not run.
 */
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { expect, test } from 'vitest'

const THREAD = join(import.meta.dirname, 'thread.ts')
/** Has enough imports that V8 optimizes the type stripper and leaves old code to collect. */
const LARGE_MODULE = new URL('../../manager/manager.ts', import.meta.url)
const COLLECTION = '[wasm-gc] Starting GC'

/** Starts a thread with the expression `start`, and returns V8's trace of code collections. */
function traceCollections(start: string): string {
  const program = `
    const { Worker } = require('node:worker_threads')
    const { startThread } = require(${JSON.stringify(THREAD)})
    ${start}(new URL(${JSON.stringify(LARGE_MODULE)}), { execArgv: [] })`
  const flags = ['--trace-wasm-code-gc', '--stress-wasm-code-gc']
  // With a warm cache, no types would be stripped.
  const env = { ...process.env, NODE_DISABLE_COMPILE_CACHE: '1' }
  return execFileSync(process.execPath, [...flags, '-e', program], { encoding: 'utf8', env })
}

test('V8 collects WebAssembly code while a plain worker loads TypeScript', () => {
  expect(traceCollections('new Worker')).toContain(COLLECTION)
})

test('V8 collects no WebAssembly code while a thread from startThread loads TypeScript', () => {
  expect(traceCollections('startThread')).not.toContain(COLLECTION)
})
