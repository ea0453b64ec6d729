/**
 * Finds out from the host where a container listens. It needs nothing from the image. It connects only
 * to the ports in `look.untried`, because some programs log or count such connections.
 */

import { once } from 'node:events'
import { readlink } from 'node:fs/promises'
import { connect, SocketAddress } from 'node:net'
import { findLender } from '../../rules/stack/shared-network.ts'
import type { Look, Observation } from '../runtime/observation.ts'
import { type Listener, readListeners } from './forward/listeners.ts'

/** 127.0.0.0/8, the same mapped into IPv6, and ::1, as `readListeners` writes them. */
const LOOPBACK = /^(?:127\.|0:0:0:0:0:ffff:7f\w\w:|0:0:0:0:0:0:0:1$)/
const CONNECT_MS = 1_000
/** A published range can have thousands of ports. The next look tries the others. */
const TRIED_MAX = 64

/**
 * `listPids` returns the container's processes, and the host reaches the container at `address`.
 * Returns undefined if its first process has exited.
 */
export async function observeContainer(
  look: Look,
  address: string | undefined,
  listPids: () => readonly number[],
): Promise<Observation | undefined> {
  const seen = await readPorts(look, address)
  // The number of a process that has exited may belong to any other by now.
  return listPids().includes(look.pid) ? seen : undefined
}

async function readPorts(
  { task, pid, untried }: Look,
  from: string | undefined,
): Promise<Observation> {
  const [own, host] = await Promise.all(
    [pid, 'self'].map((each) => readlink(`/proc/${each}/ns/net`).catch(() => undefined)),
  )
  // The ports of a network that is not its own say nothing about the task.
  if (own === undefined || own === host || findLender(task.spec) !== undefined)
    return { ports: undefined, localPorts: [] }
  const listeners = (await readListeners(pid)).toSorted((a, b) => a.port - b.port)
  const ports = new Set(
    listeners.filter(({ address }) => !LOOPBACK.test(address)).map(({ port }) => port),
  )
  const all = new Set(listeners.map(({ port }) => port))
  const seen = { ports: [...ports], localPorts: [...all].filter((port) => !ports.has(port)) }
  if (untried.length === 0 || from === undefined) return seen
  const tried = untried.filter((port) => ports.has(port)).slice(0, TRIED_MAX)
  const answers = await Promise.all(tried.map((port) => isAnswering(from, port)))
  const answered = tried.filter((_, at) => answers[at])
  return { ...seen, trial: { answered, listeners: listeners.map(formatListener) } }
}

async function isAnswering(host: string, port: number): Promise<boolean> {
  const socket = connect({ host, port })
  const signal = AbortSignal.timeout(CONNECT_MS)
  const isConnected = await once(socket, 'connect', { signal }).then(Boolean, () => false)
  socket.destroy()
  return isConnected
}

function formatListener({ address, port }: Listener): string {
  if (!address.includes(':')) return `${address}:${port}`
  return `[${new SocketAddress({ address, family: 'ipv6' }).address}]:${port}`
}
