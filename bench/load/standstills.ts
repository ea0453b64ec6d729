/**
 * Detects when a processor is stalled, for example because the hypervisor pauses this virtual
 * machine. The kernel wrongly counts such time as CPU time of the running program. This program is
 * pinned to one processor, has the highest priority, and only reads the clock every millisecond. A
 * late reading therefore means that the whole processor was stalled. `cluster/standstills.ts`
 * starts this program.
 */
import { appendFileSync } from 'node:fs'

/** A period in which a whole processor was stalled, as wall-clock times in milliseconds. */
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
