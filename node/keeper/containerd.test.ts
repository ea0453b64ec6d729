/** Tests how the keeper waits for a starting containerd. A shell script stands in for containerd. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { tryConnect } from '../io/try-connect.ts'
import { Containerd } from './containerd.ts'
import { type HostPaths, openHostPaths } from './host-paths.ts'

vi.mock('./cgroup.ts')
vi.mock('../io/try-connect.ts', { spy: true })

let folder: string
let paths: HostPaths
let containerd: Containerd

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'ts-containerd-'))
  paths = openHostPaths(join(folder, 'state'), join(folder, 'run'))
  containerd = new Containerd(paths, silentLog)
  vi.stubEnv('PATH', folder)
})

afterEach(async () => {
  vi.useRealTimers()
  vi.unstubAllEnvs()
  await containerd.stop()
  rmSync(folder, { recursive: true })
})

function install(body: string): void {
  writeFileSync(join(folder, 'containerd'), `#!/bin/sh\n${body}\n`, { mode: 0o755 })
}

test('the keeper waits for a containerd that needs an hour to start', async () => {
  install('echo started; exec /bin/sleep 1000')
  vi.useFakeTimers({ toFake: ['performance'] })
  const ready = containerd.ensure()
  vi.advanceTimersByTime(3_600_000)
  vi.mocked(tryConnect).mockClear()
  await vi.waitFor(() => expect(tryConnect).toHaveBeenCalled())

  const server = createServer().listen(paths.containerdSocket)
  onTestFinished(() => void server.close())

  await ready
  expect(readFileSync(join(paths.stateDirectory, 'containerd.log'), 'utf8')).toBe('started\n')
})

test('a containerd that exits is reported with the end of its log', async () => {
  install('echo no space left; exit 1')

  await expect(containerd.ensure()).rejects.toThrow(/exited before .* ends with: no space left$/)
})

test('a containerd that is not installed is reported', async () => {
  await expect(containerd.ensure()).rejects.toThrow('"containerd" is not installed')
})

test('containerd starts despite a damaged record of its process, and without the restart plugin', async () => {
  install('exit 1')
  containerd.end()
  writeFileSync(join(paths.runDirectory, 'containerd.json'), '{')
  containerd = new Containerd(paths, silentLog)

  await expect(containerd.ensure()).rejects.toThrow('containerd exited before it answered')
  const config = readFileSync(join(paths.runDirectory, 'containerd.toml'), 'utf8')
  expect(config).toContain('"io.containerd.internal.v1.restart"')
})
