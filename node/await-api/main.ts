/**
 * Waits until the API of the daemon with the given PID answers. `deploy/install.sh` runs this
 * program, which also prints the node's warnings. It takes the API's address from that daemon's own flags and settings file. The exit
 * status is 0 if the API answers, 1 if the daemon exits, and 2 if the time is over.
 *
 *     main.js PID SECONDS
 */
import { once } from 'node:events'
import { readdirSync, readFileSync, readlinkSync, writeSync } from 'node:fs'
import { get, type IncomingMessage } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { exitNow } from '../../lib/io/exit.ts'
import { parseJson, textsAt } from '../../lib/json/json.ts'
import { parseAddress } from '../io/address.ts'
import { identityOf, isAlive } from '../keeper/process-identity.ts'
import { pauseSince } from '../keeper/waiting.ts'
import { parseConfig } from '../settings/config.ts'
import { findDaemonFlags } from '../settings/daemon-flags.ts'

const PROGRESS_MS = 10_000

const [pid = 0, secondsMax = 0] = process.argv.slice(2).map(Number)
const daemon = identityOf(pid)
const sinceMs = performance.now()
setTimeout(() => exitNow(2), secondsMax * 1_000)
setInterval(() => {
  const seconds = Math.round((performance.now() - sinceMs) / 1_000)
  // With `process.stdout`, `exitNow` would leave the installer's output pipe non-blocking.
  writeSync(1, `The daemon is still starting (${seconds} s).\n`)
}, PROGRESS_MS)

while (pid > 0 && isAlive(daemon)) {
  // Reading a process's files fails if the process exits or closes a descriptor meanwhile.
  if (await isAnswering().catch(() => false)) exitNow(0)
  await pauseSince(sinceMs)
}
exitNow(1)

async function isAnswering(): Promise<boolean> {
  if (!hasStateLock()) return false
  const { api } = parseConfig(findDaemonFlags(pid) ?? [])
  const address = api.find((each) => each.startsWith('unix://')) ?? api[0] ?? ''
  const place = address.slice(address.indexOf('://') + 3)
  if (!address.startsWith('unix://')) {
    // A request over TCP needs credentials, so an accepted connection has to be enough.
    await once(connect(parseAddress(place, 2376)), 'connect')
    return true
  }
  // A locked manager and a manager without a quorum answer this route too.
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    get({ socketPath: place, path: '/info', agent: false }, resolve).on('error', reject),
  )
  const info = parseJson(await text(response))
  for (const warning of textsAt(info, 'Warnings')) writeSync(2, `WARNING: ${warning}\n`)
  return response.statusCode === 200
}

/**
 * Whether the daemon has locked its state directory (`io/state-lock.ts`). Until then, an answer
 * could come from another daemon that makes this one fail.
 */
function hasStateLock(): boolean {
  const folder = `/proc/${pid}/fd`
  const files = new Set(readdirSync(folder).map((fd) => readlinkSync(`${folder}/${fd}`)))
  const locks = readFileSync(`/proc/${pid}/net/unix`, 'utf8').matchAll(
    /^(?:\S+ +){6}(\d+) .*daemon\.lock$/gm,
  )
  return [...locks].some(([, inode]) => files.has(`socket:[${inode}]`))
}
