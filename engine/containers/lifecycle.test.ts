/**
 * Tests how OOM kills reach a container's exit status on a host that removes the cgroup at the exit.
 * Also tests damaged labels. A stub with one container stands in for containerd.
 */
import { PassThrough } from 'node:stream'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { type Container, emptyContainer } from '../../proto/gen/containerd/containers.ts'
import { emptyProcess } from '../../proto/gen/containerd/process.ts'
import {
  emptyTaskExit,
  encodeTaskExit,
  encodeTaskOom,
} from '../../proto/gen/containerd/task-events.ts'
import { EXIT_LABEL, OOM_LABEL, PORTS_LABEL, STARTED_LABEL } from '../containerd/labels.ts'
import type { Exit } from '../runtime/runtime.ts'
import { listLoggedOomKills } from './host/kernel-log.ts'
import { Lifecycle, type LifecycleOptions } from './lifecycle.ts'

vi.mock('./host/kernel-log.ts', () => ({ listLoggedOomKills: vi.fn(() => []) }))

let labels: Map<string, string>
let process: typeof emptyProcess
let isDeleted: boolean
let events: PassThrough
let kills: number | undefined
let onRead: () => void
let lifecycle: Lifecycle

beforeEach(() => {
  labels = new Map([[STARTED_LABEL, new Date(Date.now() - 5_000).toISOString()]])
  process = { ...emptyProcess, id: 't1', status: 'running' }
  isDeleted = false
  kills = undefined
  onRead = () => undefined
  lifecycle = open()
})

afterEach(() => lifecycle.close())

function open(): Lifecycle {
  events = new PassThrough({ objectMode: true })
  const get = () => ({ container: { ...emptyContainer, id: 't1', labels: new Map(labels) } })
  const client = {
    events: { subscribe: () => events },
    tasks: {
      get: async () => (isDeleted ? {} : { process }),
      list: async () => ({ tasks: isDeleted ? [] : [process] }),
    },
    containers: {
      get: async () => get(),
      listStream: () => [get()],
      update: async ({ container }: { readonly container: Container }) => {
        for (const [key, value] of container.labels) labels.set(key, value)
      },
    },
  }
  const findOomKills = (): number | undefined => {
    onRead()
    return kills
  }
  const options = { client, cgroups: { findOomKills }, log: silentLog }
  const opened = new Lifecycle(options as unknown as LifecycleOptions)
  opened.release = async () => undefined
  return opened
}

function sendOom(atMs: number = Date.now()): void {
  const timestamp = { seconds: Math.floor(atMs / 1_000), nanos: 0 }
  const event = { value: encodeTaskOom({ containerId: 't1' }) }
  events.write({ topic: '/tasks/oom', timestamp, event })
}

function end(exitStatus: number): Promise<Exit | undefined> {
  const exit = lifecycle.waitForExit('t1', 5_000)
  process = { ...process, status: 'stopped', exitStatus }
  const value = encodeTaskExit({ ...emptyTaskExit, containerId: 't1', id: 't1' })
  events.write({ topic: '/tasks/exit', event: { value } })
  return exit
}

test.each([137, 0])('an OOM event marks an exit with the code %i', async (exitCode) => {
  sendOom()

  expect(await end(exitCode)).toMatchObject({ exitCode, oomKilled: true })
})

test('an OOM event counts if it arrives after the exit event', async () => {
  await lifecycle.list()
  onRead = () => void (process.status === 'stopped' && sendOom())

  expect(await end(137)).toMatchObject({ oomKilled: true })
})

test('an OOM event of an earlier run does not count', async () => {
  sendOom(Date.now() - 60_000)

  expect(await end(137)).toMatchObject({ oomKilled: false })
})

test('a restarted daemon knows about an OOM event', async () => {
  sendOom()
  await expect.poll(() => labels.has(OOM_LABEL)).toBe(true)
  lifecycle.close()
  lifecycle = open()

  expect(await end(1)).toMatchObject({ oomKilled: true })
})

test('a kill without an event is found in the cgroup after a reconnect', async () => {
  await lifecycle.list()
  kills = 1
  events.end()
  events = new PassThrough({ objectMode: true })
  await expect.poll(() => labels.has(OOM_LABEL)).toBe(true)
  kills = undefined

  expect(await end(1)).toMatchObject({ oomKilled: true })
})

test('the kernel’s log shows a kill whose event and cgroup are lost', async () => {
  await lifecycle.list()
  vi.mocked(listLoggedOomKills).mockReturnValueOnce([1424])

  expect(await end(137)).toMatchObject({ oomKilled: true })
})

test('a cgroup that outlasts the exit shows a kill without an event', async () => {
  await lifecycle.list()
  kills = 1

  expect(await end(137)).toMatchObject({ oomKilled: true })
})

test('a container with damaged labels is listed, and its exit is seen', async () => {
  for (const name of [EXIT_LABEL, PORTS_LABEL, 'io.tsswarm.networks']) labels.set(name, 'x')

  expect(await lifecycle.list()).toMatchObject([{ state: 'running', hostPorts: [], networks: [] }])
  expect(await end(3)).toMatchObject({ exitCode: 3 })
})

test('the damaged exit label of an ended container is kept', async () => {
  labels.set(EXIT_LABEL, 'x')
  isDeleted = true

  expect(await lifecycle.list()).toMatchObject([{ exit: { error: 'its record is damaged' } }])
  expect(labels.get(EXIT_LABEL)).toBe('x')
})
