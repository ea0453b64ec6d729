/**
 * Takes a router out of use before its host shuts down or is upgraded. The router goes on serving
 * meanwhile, so a wait that runs out costs no more than a sudden stop would.
 */
import { existsSync, writeFileSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { hasOpenRequests } from '../../../engine/router/answers.ts'
import { HELD_VERSION_FILE, LEAVING_FILE, LEFT_FILE } from '../../../rules/held-version.ts'
import type { MasterSocket } from './master-socket.ts'

/** Another router takes the floating address within this time, if any can. */
const HANDOVER_MS = 6_000
/** A load balancer notices the readiness URL within this time. */
const BALANCER_MS = 10_000
const REQUESTS_MS = 60_000
const POLL_MS = 250

export type Clients = {
  readonly hasBalancer: boolean
  readonly canHandOver: () => boolean
}

/** Resolves once new clients go to other routers. The router must already say that it leaves. */
export async function awaitHandover({ hasBalancer, canHandOver }: Clients): Promise<void> {
  const sinceMs = performance.now()
  while (canHandOver() && performance.now() - sinceMs < HANDOVER_MS) await delay(POLL_MS)
  if (hasBalancer) await delay(Math.max(0, sinceMs + BALANCER_MS - performance.now()))
}

/** Resolves once the workers from before the last reload have finished their requests. */
export async function awaitOpenRequests(master: MasterSocket): Promise<void> {
  const untilMs = performance.now() + REQUESTS_MS
  while (performance.now() < untilMs) {
    const { old = [] } = (await master.findProcesses()) ?? {}
    const answers = await Promise.all(old.map((pid) => master.tell(pid, ['show sess'])))
    if (!answers.flat().some(hasOpenRequests)) return
    await delay(POLL_MS)
  }
}

/** Returns whether `tsswarm upgrade` wants this router out of use. That ends with its trial. */
export function isUpgrading(): boolean {
  return existsSync(LEAVING_FILE) && existsSync(HELD_VERSION_FILE)
}

export function tellUpgrade(): void {
  if (isUpgrading()) writeFileSync(LEFT_FILE, '')
}
