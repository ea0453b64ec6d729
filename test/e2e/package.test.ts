/**
 * Tests the npm package in the layout that npm installs: its dependencies sit next to it, and it
 * contains no sources. The test runs a daemon from the package, creates a swarm and starts a
 * service.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { silentLog } from '../../lib/log.ts'
import { KeeperClient } from '../../node/keeper/client/keeper-client.ts'
import { openHostPaths } from '../../node/keeper/host-paths.ts'

const CHECKOUT = join(import.meta.dirname, '../..')
const ARCHIVE_BYTES_MAX = 2_000_000
/** A loopback address that no other test uses. */
const ADDRESS = '127.88.0.1'

const folder = mkdtempSync('/var/tmp/tsswarm-package-')
const libraries = join(folder, 'node_modules')
const root = join(libraries, 'tsswarm')
const state = join(folder, 'state')
const host = `unix://${join(folder, 'api.sock')}`
let archive = ''
let daemon: ChildProcess | undefined

beforeAll(() => {
  const name = execFileSync('npm', ['pack', '--silent', '--pack-destination', folder], {
    cwd: CHECKOUT,
    encoding: 'utf8',
  }).trim()
  archive = join(folder, name)
  mkdirSync(root, { recursive: true })
  execFileSync('tar', ['-xzf', archive, '-C', root, '--strip-components=1'])
  for (const library of readdirSync(join(CHECKOUT, 'node_modules')))
    symlinkSync(join(CHECKOUT, 'node_modules', library), join(libraries, library))
})

afterAll(() => {
  daemon?.kill('SIGKILL')
  rmSync(folder, { recursive: true })
})

function tsswarm(...args: readonly string[]) {
  return spawnSync(join(root, 'cli', 'tsswarm'), ['--host', host, ...args], { encoding: 'utf8' })
}

test('package is small and contains neither sources nor tests', () => {
  const files = readdirSync(root, { recursive: true, encoding: 'utf8' })

  expect(statSync(archive).size).toBeLessThan(ARCHIVE_BYTES_MAX)
  expect(files.filter((path) => /\.ts$|\.test\.|^test|^bench/.test(path))).toEqual([])
  expect(files).toContain('dist/cli/main.js')
  expect(files).toContain('dist/ui/page.html')
})

test('package runs a daemon, forms a swarm and starts a service', async () => {
  daemon = spawn(
    join(root, 'cli', 'tsswarm'),
    [
      ...['daemon', '--state-dir', state, '--api', host, '--runtime', 'process'],
      ...['--listen', `${ADDRESS}:2377`, '--raft-listen', `${ADDRESS}:7946`],
    ],
    { stdio: 'ignore' },
  )
  await vi.waitFor(() => expect(tsswarm('info').status).toBe(0), { timeout: 60_000, interval: 500 })

  expect(tsswarm('init', '--advertise-addr', ADDRESS)).toMatchObject({ status: 0 })
  expect(tsswarm('service', 'create', '--name', 'web', 'any:1', 'sleep', '600')).toMatchObject({
    status: 0,
  })
  expect(tsswarm('service', 'ps', '--format', '{{.CurrentState}}', 'web').stdout).toMatch(
    /^Running/,
  )
  expect(tsswarm('service', 'rm', 'web').status).toBe(0)

  const keeper = new KeeperClient({ paths: openHostPaths(state), log: silentLog })
  const pid = await keeper.pid()
  daemon.kill('SIGTERM')
  await vi.waitFor(() => expect(daemon?.exitCode).toBe(0), { timeout: 30_000 })
  await keeper.end(true)
  await vi.waitFor(() => expect(existsSync(`/proc/${pid}/exe`)).toBe(false))
})
