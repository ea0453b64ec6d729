/**
 * Detects when a processor is stalled, for example because the hypervisor pauses this virtual
 * machine. The kernel wrongly counts a stall as CPU time of whichever program was running.
 *
 * This detector reads the clock every millisecond and does nothing else. `cluster/standstills.ts`
 * pins the detector to one processor and gives it the highest priority, so no other program can
 * delay it. A late reading therefore means that the whole processor was stalled.
 */
import { appendFileSync } from 'node:fs'

/** A period in which one CPU was stalled. The start and end are in wall-clock milliseconds. */
export type Standstill = { readonly fromMs: number; readonly toMs: number }

const EVERY_MS = 1
const LEAST_MS = 10

const [, , path = ''] = process.argv
let lastMs = Date.now()
setInterval(() => {
  const nowMs = Date.now()
  const found: Standstill = { fromMs: lastMs, toMs: nowMs }
  if (nowMs - lastMs >= LEAST_MS) appendFileSync(path, `${JSON.stringify(found)}\n`)
  lastMs = nowMs
}, EVERY_MS)
