/**
 * Finds the TCP servers of a network namespace in the kernel's tables. A forwarded connection goes
 * only to an address from there, and a check of the port disturbs no server with a connection.
 */
import { open } from 'node:fs/promises'
import { SwarmError } from '../../../lib/errors.ts'
import { systemCodeOf } from '../../../lib/system-error.ts'

export type Listener = { readonly address: string; readonly port: number }

const LISTENING = '0A'
const LISTENERS_MAX = 4_096
const SHOWN_PORTS_MAX = 10
/** The table does not say whether a socket on all IPv6 addresses takes IPv4 too. */
const WILDCARDS: ReadonlyMap<string, readonly string[]> = new Map([
  ['0.0.0.0', ['127.0.0.1']],
  ['0:0:0:0:0:0:0:0', ['127.0.0.1', '::1']],
])

/** Returns the listeners in the network namespace of a process. */
export async function readListeners(pid: number): Promise<readonly Listener[]> {
  const tables = ['tcp', 'tcp6'].map((name) => readTable(`/proc/${pid}/net/${name}`))
  return (await Promise.all(tables)).flat()
}

async function readTable(path: string): Promise<readonly Listener[]> {
  const found: Listener[] = []
  try {
    await using file = await open(path)
    for await (const line of file.readLines({ autoClose: false })) {
      if (line.includes('local_address')) continue
      const listener = parseListener(line)
      // The kernel lists the listeners first, and a busy server has very many other lines.
      if (listener === undefined || found.length === LISTENERS_MAX) break
      found.push(listener)
    }
  } catch (error) {
    // The kernel has no IPv6, or the process has exited.
    if (!['ENOENT', 'ESRCH'].includes(systemCodeOf(error))) throw error
  }
  return found
}

/** Parses a line of the table. Its addresses consist of little-endian words of 32 bits. */
export function parseListener(line: string): Listener | undefined {
  const [, local = '', , state] = line.trim().split(/ +/)
  if (state !== LISTENING) return undefined
  const [hex = '', port = ''] = local.split(':')
  const bytes = Buffer.from(hex, 'hex').swap32()
  const group = (at: number): string => bytes.readUInt16BE(2 * at).toString(16)
  const address = bytes.length === 4 ? bytes.join('.') : [...Array(8).keys()].map(group).join(':')
  return { address, port: Number.parseInt(port, 16) }
}

/** Returns the addresses at which to try the port. Throws if nothing listens on it. */
export function chooseAddresses(listeners: readonly Listener[], port: number): readonly string[] {
  const addresses = listeners
    .filter((listener) => listener.port === port)
    .flatMap(({ address }) => WILDCARDS.get(address) ?? [address])
    .toSorted((a, b) => Number(b === '127.0.0.1') - Number(a === '127.0.0.1'))
  if (addresses.length > 0) return [...new Set(addresses)].slice(0, 2)
  const ports = [...new Set(listeners.map((each) => each.port))].toSorted((a, b) => a - b)
  const advice =
    ports.length === 0
      ? ' or on any other: wait until its server has started, or read "tsswarm service logs"'
      : `: wait until its server has started, or use a port that is open (${ports.slice(0, SHOWN_PORTS_MAX).join(', ')})`
  throw new SwarmError('failed-precondition', `nothing listens on TCP port ${port}${advice}`)
}
