/**
 * Answers the tasks' DNS queries while the keeper is replaced. Without it, the kernel refuses the
 * queries in that time, and most programs do not ask again. It needs no help from either keeper,
 * so it works with all versions. `deploy/install.sh` and `cli/upgrade/trial-script.ts` start it.
 *
 *     main.js PID FOLDER…
 *
 * Each folder holds the names of a keeper. The program prints one line when the keeper may stop.
 * The line is empty, or a warning. It ends when the process PID has ended and a keeper is back.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { setTimeout as delay } from 'node:timers/promises'
import { messageOf } from '../../../lib/errors.ts'
import { readText } from '../../../lib/io/read-text.ts'
import { silentLog } from '../../../lib/log.ts'
import { findPlace, type Place, Resolver, readNames } from '../dns/resolver.ts'
import { identityOf, isAlive } from '../process-identity.ts'
import { findProgram } from '../shell.ts'
import { formatLease, formatRemoval, formatRules, LEASE_SECONDS } from './diversion.ts'

const POLL_MS = 200
const RENEW_MS = (LEASE_SECONDS * 1_000) / 5
/** How long the stand-in waits for a keeper after the caller has ended. */
const KEEPER_WAIT_MS = 60_000
/** The time for the answers that other name servers still owe. */
const LAST_ANSWERS_MS = 1_000

const [pid, ...folders] = process.argv.slice(2)
const caller = identityOf(Number(pid))
let isStopped = false
for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP'])
  process.on(signal, () => {
    isStopped = true
  })

const starts = folders.map(
  (folder) =>
    new Promise<void>((resolve, reject) => void standIn(folder, resolve).then(resolve, reject)),
)
const line = await Promise.all(starts).then(
  () => '',
  (error: unknown) =>
    `WARNING: service names do not resolve while the keeper restarts: ${messageOf(error).replaceAll('\n', ' ')}`,
)
process.stdout.on('error', () => undefined).write(`${line}\n`)

async function standIn(folder: string, onReady: () => void): Promise<void> {
  const place = findPlace(folder)
  if (!isOpen(place)) return
  const ownFolder = mkdtempSync(`${folder}-`)
  const resolver = new Resolver(ownFolder, silentLog)
  try {
    const ownPort = await resolver.open(place.address)
    const diversion = { address: place.address, keeperPort: place.port, ownPort }
    let names = readNames(folder)
    await resolver.setNames(names)
    runNft(formatRules(diversion))
    try {
      let renewAtMs = 0
      for (let calledMs = 0; isNeeded(folder, calledMs); await delay(POLL_MS)) {
        if (performance.now() >= renewAtMs) {
          runNft(formatLease(diversion, 'all'))
          renewAtMs = performance.now() + RENEW_MS
          onReady()
        }
        if (isAlive(caller)) calledMs = performance.now()
        if (names === readNames(folder)) continue
        names = readNames(folder)
        // If another version writes names that this one cannot read, the earlier ones still serve.
        await resolver.setNames(names).catch(() => undefined)
      }
      runNft(formatLease(diversion, 'answers'))
      await delay(LAST_ANSWERS_MS)
    } finally {
      runNft(formatRemoval(diversion))
    }
  } finally {
    resolver.end()
    rmSync(ownFolder, { recursive: true, force: true })
  }
}

/** `calledMs` is the last time at which the caller was seen alive. */
function isNeeded(folder: string, calledMs: number): boolean {
  if (isStopped) return false
  if (isAlive(caller)) return true
  return !isOpen(findPlace(folder)) && performance.now() - calledMs < KEEPER_WAIT_MS
}

/** Whether a name server listens at this place. The kernel prints an address backwards. */
function isOpen(place: Place | undefined): place is Place {
  if (place === undefined) return false
  const address = Buffer.from(place.address.split('.').map(Number).toReversed()).toString('hex')
  const socket = `: ${address}:${place.port.toString(16).padStart(4, '0')} `
  return readText('/proc/net/udp').includes(socket.toUpperCase())
}

function runNft(command: string): void {
  execFileSync(findProgram('nft'), [command], { stdio: ['ignore', 'ignore', 'pipe'] })
}
