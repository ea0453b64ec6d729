/** Tests that the keeper exits on its own when it is not needed, and stays while it is. */
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { type HostPaths, openHostPaths } from './host-paths.ts'
import { IdleWatch, type IdleWatchOptions } from './idle-watch.ts'

const MINUTE_MS = 60_000

let folder = ''
let paths: HostPaths

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'idle-'))
  paths = openHostPaths(join(folder, 'state'), join(folder, 'run'))
})

afterEach(() => rmSync(folder, { recursive: true, force: true }))

function watch(part: Partial<IdleWatchOptions> = {}): IdleWatch {
  const no = (): boolean => false
  return new IdleWatch({
    paths,
    isConnected: no,
    hasProcess: no,
    hasPort: no,
    hasContainerd: () => true,
    isUnit: false,
    onUseless: () => undefined,
    ...part,
  })
}

/**
 * Creates the files that containerd's shim keeps for a running container. `pid` is the id of the
 * container's process.
 */
function addContainer(pid: number): void {
  const bundle = join(paths.runDirectory, 'containerd/io.containerd.runtime.v2.task/tsswarm/t1')
  mkdirSync(bundle, { recursive: true })
  writeFileSync(join(bundle, 'init.pid'), String(pid))
}

/** A process id that does not exist, because it is higher than the kernel allows. */
const DEAD_PID = 99_999_999

test('a keeper without a daemon and without tasks is idle after a minute', () => {
  const nowMs = performance.now()
  const idle = watch()

  expect(idle.check(nowMs + MINUTE_MS - 1_000)).toBeUndefined()
  expect(idle.check(nowMs + MINUTE_MS + 1_000)).toBe('idle')
})

test('a keeper that systemd runs stays for a daemon that starts slowly', () => {
  expect(watch({ isUnit: true }).check(performance.now() + 60 * MINUTE_MS)).toBeUndefined()
})

test('a connected daemon resets the idle timer', () => {
  // Fractions would be rounded in the sums.
  const nowMs = Math.ceil(performance.now())
  let isConnected = true
  const idle = watch({ isConnected: () => isConnected })
  const connected = idle.check(nowMs + 10 * MINUTE_MS)
  isConnected = false

  expect(connected).toBeUndefined()
  expect(idle.check(nowMs + 11 * MINUTE_MS - 1)).toBeUndefined()
  expect(idle.check(nowMs + 11 * MINUTE_MS)).toBe('idle')
})

test.each<[string, () => Partial<IdleWatchOptions>]>([
  ['a process runs', () => ({ hasProcess: () => true })],
  [
    'a container runs',
    () => {
      addContainer(process.pid)
      return {}
    },
  ],
  ['a port is published', () => ({ hasPort: () => true })],
  [
    'nobody has read the exit code of a container',
    () => {
      addContainer(DEAD_PID)
      return {}
    },
  ],
  [
    'a container of an external containerd writes to it',
    () => {
      mkdirSync(join(paths.pipeDirectory, 't1'), { recursive: true })
      return { hasContainerd: () => false }
    },
  ],
])('a keeper is not idle while %s', (_name, prepare) => {
  const idle = watch(prepare())

  expect(idle.check(performance.now() + 10 * MINUTE_MS)).toBeUndefined()
})

test.each<[string, (path: string) => void]>([
  ['gone', (path) => rmSync(path, { recursive: true })],
  [
    'another one',
    (path) => {
      renameSync(path, `${path}.old`)
      mkdirSync(path)
    },
  ],
])(
  'a keeper is abandoned at once when its state directory is %s, unless a container is running',
  (_name, change) => {
    const idle = watch()
    addContainer(process.pid)
    change(paths.stateDirectory)
    const living = idle.check(performance.now())

    addContainer(DEAD_PID)

    expect(living).toBeUndefined()
    expect(idle.check(performance.now())).toBe('abandoned')
  },
)

test.each([
  ['exits after a minute without a daemon', false, 'orphaned'],
  ['stays while a daemon is connected', true, undefined],
])('a keeper with a running container and no state directory %s', (_name, isConnected, why) => {
  const nowMs = performance.now()
  const idle = watch({ isConnected: () => isConnected })
  addContainer(process.pid)

  rmSync(paths.stateDirectory, { recursive: true })

  expect(idle.check(nowMs + MINUTE_MS - 1_000)).toBeUndefined()
  expect(idle.check(nowMs + MINUTE_MS + 1_000)).toBe(why)
})
