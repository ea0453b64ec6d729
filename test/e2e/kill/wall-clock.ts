/**
 * Shifts the wall clock of a single daemon. All processes of a machine share the real clock, so a
 * preloaded module patches `Date` instead and adds an offset that it reads from a file. OpenSSL and
 * the file system still use the real time. The production code has no hook for this.
 */
import { rmSync, writeFileSync } from 'node:fs'
import type { Host } from '../../../deploy/quickstart/cluster.ts'

/** The interval at which the daemon rereads the file with its clock offset. */
const LOOK_MS = 100
const ENDING = '.clock'

const PRELOAD = `
import { readFileSync } from 'node:fs'
const at = process.argv.indexOf('--state-dir')
const path = at < 0 ? '' : process.argv[at + 1] + '${ENDING}'
const System = Date
let offsetMs = 0
function look() {
  try { offsetMs = Number(readFileSync(path, 'utf8')) } catch { offsetMs = 0 }
}
globalThis.Date = class extends System {
  constructor(...values) {
    if (values.length === 0) super(System.now() + offsetMs)
    else super(...values)
  }
  static now() { return System.now() + offsetMs }
}
if (path !== '') { look(); setInterval(look, ${LOOK_MS}).unref() }
`

/** The environment variables that let a test shift a daemon's clock. */
export const CLOCK_ENVIRONMENT: Readonly<Record<string, string>> = {
  NODE_OPTIONS: `--import=data:text/javascript,${encodeURIComponent(PRELOAD)}`,
}

/**
 * Sets how far the daemon's clock differs from the machine's clock. With 0, both show the same
 * time.
 */
export function setWallClock(host: Pick<Host, 'stateDirectory'>, offsetMs: number): void {
  const path = `${host.stateDirectory}${ENDING}`
  if (offsetMs === 0) rmSync(path, { force: true })
  else writeFileSync(path, String(offsetMs))
}
