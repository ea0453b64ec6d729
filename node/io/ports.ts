/**
 * Finds out who listens on TCP ports, and explains why this host cannot listen on one. If another
 * program is using the port, the message names that program, provided that this process has
 * permission to see it.
 */
import { once } from 'node:events'
import { readdir, readFile, readlink } from 'node:fs/promises'
import { createServer } from 'node:net'
import { SwarmError } from '../../lib/errors.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { type Address, formatAddress } from './address.ts'

const TCP_LISTEN = '0A'

/** `local` is the address and the port, in hexadecimal. */
type Listener = { readonly local: string; readonly inode: string }

/**
 * Checks that this host can listen on all of these addresses, and throws a descriptive error if
 * not.
 */
export async function requirePorts(addresses: readonly Address[]): Promise<void> {
  for (const address of addresses) {
    const server = createServer()
    await once(server.listen(address), 'listening').catch(async (error: Error) => {
      throw await explainListenError(error, address)
    })
    await new Promise((resolve) => server.close(resolve))
  }
}

/**
 * Converts the error from a failed `listen` call to one that explains the cause to the user.
 * Returns the original error if there is nothing to add.
 */
export async function explainListenError(error: Error, address: Address): Promise<Error> {
  const code = systemCodeOf(error)
  const { host, port } = address
  if (code === 'EADDRINUSE') {
    const holder = await findHolder(port)
    const hint = holder?.startsWith('dockerd')
      ? 'Docker is running its own swarm: leave it with Docker’s command (docker swarm leave), or stop Docker'
      : 'stop that program, or give tsswarm another port (--listen and --raft-listen of the daemon)'
    return new SwarmError(
      'failed-precondition',
      `port ${port} is in use by ${holder ?? 'another program'}: ${hint}`,
    )
  }
  if (['EADDRNOTAVAIL', 'ENOTFOUND', 'EAI_AGAIN'].includes(code))
    return new SwarmError(
      'failed-precondition',
      `cannot listen on ${formatAddress(address)}: ${host} is not an address of this host`,
    )
  if (code === 'EACCES')
    return new SwarmError(
      'failed-precondition',
      `cannot listen on port ${port}: this requires root`,
    )
  return error
}

/** Returns the program that listens on the port, as `name (pid N)`. */
async function findHolder(port: number): Promise<string | undefined> {
  const sockets = await findSockets(port)
  if (sockets.size === 0) return undefined
  const pids = (await readdir('/proc')).filter((name) => /^\d+$/.test(name))
  for (const pid of pids)
    if (await holdsOne(pid, sockets)) {
      const name = await readFile(`/proc/${pid}/comm`, 'utf8').catch(() => 'a program')
      return `${name.trim()} (pid ${pid})`
    }
  return undefined
}

/**
 * Returns the sockets listening on the port, formatted like the symlink targets in `/proc/PID/fd`.
 */
async function findSockets(port: number): Promise<ReadonlySet<string>> {
  const suffix = `:${port.toString(16).toUpperCase().padStart(4, '0')}`
  const own = (await listListeners()).filter(({ local }) => local.endsWith(suffix))
  return new Set(own.map(({ inode }) => `socket:[${inode}]`))
}

async function listListeners(): Promise<readonly Listener[]> {
  const found: Listener[] = []
  for (const table of ['tcp', 'tcp6']) {
    const text = await readFile(`/proc/self/net/${table}`, 'utf8').catch(() => '')
    for (const line of text.split('\n').slice(1)) {
      const fields = line.trim().split(/\s+/)
      const [, local = '', , state] = fields
      if (state === TCP_LISTEN) found.push({ local, inode: fields[9] ?? '' })
    }
  }
  return found
}

async function holdsOne(pid: string, sockets: ReadonlySet<string>): Promise<boolean> {
  // Skip a process whose file descriptors cannot be read, because it has exited or belongs to
  // another user.
  const folder = `/proc/${pid}/fd`
  for (const fd of await readdir(folder).catch(() => [])) {
    const target = await readlink(`${folder}/${fd}`).catch(() => '')
    if (sockets.has(target)) return true
  }
  return false
}
