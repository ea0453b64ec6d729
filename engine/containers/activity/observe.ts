/**
 * Looks at a running container from the host: where it listens, and how it uses its volumes. It needs
 * nothing from the image, and opens no connection.
 */
import { readlink } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { messageOf } from '../../../lib/errors.ts'
import { followPath } from '../../files/open-in-root.ts'
import type { Look, Observation } from '../../runtime/observation.ts'
import { readListeners } from '../forward/listeners.ts'
import { listHeldFiles } from './held-files.ts'
import { findStateFile } from './state-files.ts'

/** A file that is closed within this time was only being written, as an upload is. */
const HELD_MS = 5_000
const SAMPLE_MS = 250
/** 127.0.0.0/8, the same mapped into IPv6, and ::1, as `readListeners` writes them. */
const LOOPBACK = /^(?:127\.|0:0:0:0:0:ffff:7f\w\w:|0:0:0:0:0:0:0:1$)/

/** `listPids` returns the container's processes. Returns undefined if its first one has exited. */
export async function observeContainer(
  look: Look,
  listPids: () => readonly number[],
): Promise<Observation | undefined> {
  const volumeUse = look.includesVolumes
    ? await findVolumeUse(look, listPids).catch(
        (error: unknown) => `its files could not be examined (${messageOf(error)})`,
      )
    : undefined
  const ports = await readPorts(look.pid)
  // The number of a process that has exited may belong to any other by now.
  return listPids().includes(look.pid) ? { ...ports, volumeUse } : undefined
}

async function readPorts(pid: number): Promise<Omit<Observation, 'volumeUse'>> {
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

async function findVolumeUse(
  { task, pid }: Look,
  listPids: () => readonly number[],
): Promise<string> {
  const folders: string[] = []
  for (const { type, source, target, readOnly, volumeOptions } of task.spec?.container?.mounts ??
    []) {
    // A volume with options may be on a server that hangs. It has no home, so it is never shared.
    if (type !== 'volume' || source === '' || readOnly || volumeOptions.size > 0) continue
    const mounted = await followPath(`/proc/${pid}/root`, target, { isLastFollowed: true })
    await using handle = mounted.handle
    const found = await findStateFile(handle, mounted.path)
    if (found !== undefined) return found
    folders.push(mounted.path)
  }
  return findLastingHold(() => listHeldFiles(listPids(), folders))
}

/** Returns how the first file is held that `list` names for all of `heldMs`, or an empty text. */
export async function findLastingHold(
  list: () => Promise<ReadonlyMap<string, string>>,
  heldMs: number = HELD_MS,
): Promise<string> {
  let held = [...(await list())]
  for (let waitedMs = 0; held.length > 0 && waitedMs < heldMs; waitedMs += SAMPLE_MS) {
    await delay(SAMPLE_MS, undefined, { ref: false })
    const still = await list()
    held = held.filter(([path]) => still.has(path))
  }
  const [first] = held
  return first === undefined ? '' : `${first[0]} is ${first[1]}`
}
