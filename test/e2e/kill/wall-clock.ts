/**
 * Shifts the wall clock of a single daemon. All processes on a machine share the real clock, so a
 * preloaded module patches `Date` to add an offset that it reads from a file. This needs no hook in
 * the production code. OpenSSL and the file system still use the real time.
 */
import { rmSync, writeFileSync } from 'node:fs'
import type { Host } from '../../../deploy/quickstart/cluster.ts'

/** How often the daemon rereads its clock offset file. */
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
 * Sets the offset between the daemon's clock and the machine's clock. An offset of 0 restores the
 * real time.
 */
export function setWallClock(host: Pick<Host, 'stateDirectory'>, offsetMs: number): void {
  const path = `${host.stateDirectory}${ENDING}`
  if (offsetMs === 0) rmSync(path, { force: true })
  else writeFileSync(path, String(offsetMs))
}
