/**
 * Lists the unit test files, and decides which of them need a process of their own. The others share
 * processes, so that each module is loaded and optimised only once.
 */
import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

const ROOT = join(import.meta.dirname, '..')
const PATTERNS = [
  '{lib,proto,rules,manager,engine,agent,api,node,cli,migrations,test,bench,deploy}/**/*.test.ts',
  'site/reference/*.test.ts',
  'ui/**/*.test.js',
]
/** Text in a test file which shows that it would disturb other files, or be disturbed by them. */
const SIGNS = [
  // A mock replaces a module only if the module has not been loaded yet.
  /\bvi\.(?:mock|doMock|resetModules)\(/,
  // The test measures memory or processor time. Garbage from other files would distort the result.
  /\/(?:heap|cost|cpu-time|odd-input)\.ts'|'node:v8'|\bprocess\.(?:memory|cpu)Usage\(/,
  // The test reads or changes the state of the whole process.
  /\bprocess\.(?:on|once|chdir)\(|\bspyOn\(globalThis\b|\/proc\/self\/(?:fd|oom_score_adj)/,
]

/** Returns the paths of all unit test files, relative to the repository. */
export function listUnitFiles(): readonly string[] {
  return globSync(PATTERNS, { cwd: ROOT }).filter((path) => !/^test\/(?:e2e|site|vm)\//.test(path))
}

/** Returns whether the test file at `path` must not share its process with other files. */
export function needsOwnProcess(path: string): boolean {
  const text = readFileSync(join(ROOT, path), 'utf8')
  return SIGNS.some((sign) => sign.test(text))
}
