/** Tests that `machine rm` removes the home of a volume only if the user accepts that loss. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test, vi } from 'vitest'
import { LOSS_HEADER } from '../../rules/data/accepted-losses.ts'
import { runCli } from '../../test/cli-world.ts'
import { saveContext, useContext } from '../context/store.ts'
import { Login } from './login.ts'

const BODIES: Readonly<Record<string, unknown>> = {
  '/nodes': [{ ID: 'n2', Description: { Hostname: 'b' }, Status: { State: 'down' } }],
  '/tsswarm/v1/volumes': [{ Name: 'db', State: 'home-down', Home: { NodeID: 'n2', Node: 'b' } }],
}

/** Returns the command's errors, and the losses that each removal of a node has accepted. */
async function remove(flags: readonly string[]): Promise<[string, readonly string[]]> {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-machine-'))
  const env = { TSSWARM_CONFIG: folder, PATH: folder }
  saveContext(env, { name: 'shop', addresses: ['ssh://root@a'], machines: [] })
  useContext(env, 'shop')
  const removals: string[] = []
  const run = async (_what: string, _script: string, input: string): Promise<string> => {
    const { method, path, more } = JSON.parse(input)
    if (method === 'DELETE') removals.push(more[LOSS_HEADER] ?? '')
    return JSON.stringify({ status: 200, body: JSON.stringify(BODIES[path] ?? {}) })
  }
  const open = vi
    .spyOn(Login, 'open')
    .mockImplementation(async (address) => Object({ address, name: 'a', run, close: vi.fn() }))
  onTestFinished(() => {
    open.mockRestore()
    rmSync(folder, { recursive: true })
  })
  const { err } = await runCli('', ['machine', 'rm', ...flags, 'b'], { env })
  return [err, removals]
}

test.each([[[]], [['--accept-loss', 'other']]])('with %j, nothing is removed', async (flags) => {
  expect(await remove(flags)).toEqual([expect.stringContaining('the home of the volume db'), []])
})

test.each([
  [['--accept-loss', 'db'], 'db'],
  [['--force'], ''],
])('with %j, the managers may lose "%s"', async (flags, accepted) => {
  expect((await remove(flags))[1]).toEqual([accepted])
})
