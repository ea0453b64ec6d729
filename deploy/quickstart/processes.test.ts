/** Tests which processes the quickstart ends. It records the PID 0 for a stopped daemon. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { afterEach, expect, onTestFinished, test, vi } from 'vitest'
import { findProcesses, isAlive, kill } from './processes.ts'

afterEach(() => {
  vi.restoreAllMocks()
})

test('killing a stopped daemon sends no signal', () => {
  const send = vi.spyOn(process, 'kill').mockReturnValue(true)

  kill(0)

  expect(send).not.toHaveBeenCalled()
})

test('a stopped daemon is not alive on macOS', () => {
  vi.spyOn(process, 'kill').mockReturnValue(true)
  vi.spyOn(process, 'platform', 'get').mockReturnValue('darwin')

  expect(isAlive(0)).toBe(false)
})

test.each([
  [['daemon', '--state-dir', 'HOST'], true],
  [['containerd', '--config', 'HOST/containerd.toml'], true],
  [['containerd-shim-runc-v2', '-address', 'HOST/containerd.sock'], true],
  [['daemon', '--state-dir', 'HOST0'], false],
  [['sh', '-c', 'export TSSWARM_HOST=unix://HOST.sock; ./quickstart down'], false],
  [['sh', '-c', 'pgrep -f -- --state-dir HOST'], false],
  [['tail', '-f', 'HOST.log'], false],
  [['less', 'HOST/keeper.log'], false],
])('a process with the arguments %j belongs to the host: %s', async (words, isOwn) => {
  const folder = `/quickstart-${process.pid}/h1`
  const args = words.map((word) => word.replace(/\bHOST/, folder))
  const child = spawn('sh', ['-c', 'echo; read line', ...args])
  onTestFinished(() => void child.kill())
  await once(child.stdout, 'data')

  expect(findProcesses([folder]).includes(child.pid ?? 0)).toBe(isOwn)
})
