/**
 * `npm run fuzz -- [--minutes N] [--seed S]` runs all `*.fuzz.test.ts` files on one core, with one
 * seed after another, until the time is over. It goes on after a finding.
 */
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { join } from 'node:path'
import { parseArgs } from 'node:util'

const ROOT = join(import.meta.dirname, '..', '..')
const VITEST = join(ROOT, 'node_modules', 'vitest', 'vitest.mjs')
const RUN = ['run', '--maxWorkers=1', '.fuzz.test.ts']
/** A round that takes this long is stuck, which counts as a finding. */
const ROUND_MS_MAX = 900_000

const { values } = parseArgs({ options: { minutes: { type: 'string' }, seed: { type: 'string' } } })
const minutes = Number(values.minutes ?? 10)
const first = Number(values.seed ?? randomInt(2 ** 30))
if (!(minutes > 0) || !Number.isSafeInteger(first)) {
  console.error('--minutes must be a positive number, and --seed a whole number')
  process.exit(2)
}

const endMs = Date.now() + minutes * 60_000
const failed: number[] = []
let seed = first
for (; Date.now() < endMs; seed++) {
  console.log(`seed ${seed}, ${Math.ceil((endMs - Date.now()) / 1_000)} s left`)
  const { status, stdout, stderr } = spawnSync(process.execPath, [VITEST, ...RUN], {
    cwd: ROOT,
    env: { ...process.env, FAST_CHECK_SEED: String(seed) },
    encoding: 'utf8',
    maxBuffer: 2 ** 28,
    timeout: ROUND_MS_MAX,
  })
  if (status === 0) continue
  failed.push(seed)
  console.log(
    `${stdout}${stderr}\nrepeat with: FAST_CHECK_SEED=${seed} npx vitest ${RUN.join(' ')}`,
  )
}
console.log(`${seed - first} seeds from ${first} on, with findings: ${failed.join(', ') || 'none'}`)
process.exitCode = failed.length === 0 ? 0 : 1
