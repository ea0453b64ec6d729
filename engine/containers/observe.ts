/** Finds out from the host where a container listens. It needs nothing from the image, and opens no connection. */
import { readlink } from 'node:fs/promises'
import type { Look, Observation } from '../runtime/observation.ts'
import { readListeners } from './forward/listeners.ts'

/** 127.0.0.0/8, the same mapped into IPv6, and ::1, as `readListeners` writes them. */
const LOOPBACK = /^(?:127\.|0:0:0:0:0:ffff:7f\w\w:|0:0:0:0:0:0:0:1$)/

/** `listPids` returns the container's processes. Returns undefined if its first one has exited. */
export async function observeContainer(
  look: Look,
  listPids: () => readonly number[],
): Promise<Observation | undefined> {
  const ports = await readPorts(look.pid)
  // The number of a process that has exited may belong to any other by now.
  return listPids().includes(look.pid) ? ports : undefined
}

async function readPorts(pid: number): Promise<Observation> {
  const [own, host] = await Promise.all(
    [pid, 'self'].map((each) => readlink(`/proc/${each}/ns/net`).catch(() => undefined)),
  )
  if (own === undefined || own === host) return { ports: undefined, localPorts: [] }
  const listeners = (await readListeners(pid)).toSorted((a, b) => a.port - b.port)
  const ports = new Set(
    listeners.filter(({ address }) => !LOOPBACK.test(address)).map(({ port }) => port),
  )
  const all = new Set(listeners.map(({ port }) => port))
  return { ports: [...ports], localPorts: [...all].filter((port) => !ports.has(port)) }
}
