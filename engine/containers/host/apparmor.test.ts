/**
 * Tests how the container AppArmor profile is loaded, and the warning that users get if loading
 * fails.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { newHost } from '../../../test/runtime-host.ts'
import { loadAppArmor } from './apparmor.ts'

const folder = mkdtempSync(join(tmpdir(), 'tsswarm-apparmor-'))
afterAll(() => rmSync(folder, { recursive: true }))
const enabled = join(folder, 'enabled')
const paths = { enabled, loaded: join(folder, 'profiles'), abi: join(folder, 'abi') }

test('loadAppArmor does nothing if the kernel has no AppArmor', async () => {
  writeFileSync(enabled, 'N\n')

  const none = { ...paths, enabled: join(folder, 'none') }

  expect(await loadAppArmor(newHost(), folder, none)).toMatchObject({
    profile: undefined,
    warnings: [],
  })
  expect((await loadAppArmor(newHost(), folder, paths)).profile).toBeUndefined()
})

test('loadAppArmor passes the profile to the parser', async () => {
  writeFileSync(enabled, 'Y\n')
  const commands: (readonly string[])[] = []
  const host = newHost({
    run: async (argv) => {
      commands.push(argv)
      return { exitCode: 0, stdout: '', stderr: '' }
    },
  })

  expect((await loadAppArmor(host, folder, paths)).profile).toBe('tsswarm-default')

  const path = commands[0]?.at(-1) ?? ''
  expect(commands[0]?.[0]).toBe('apparmor_parser')
  expect(readFileSync(path, 'utf8')).toMatch(/^profile tsswarm-default .*deny mount,.*\n}\n$/s)
  expect(readFileSync(path, 'utf8')).toContain('deny network alg,')
})

test('loadAppArmor returns a warning if the parser fails', async () => {
  writeFileSync(enabled, 'Y\n')
  const failing = newHost({
    run: async () => ({ exitCode: 1, stdout: '', stderr: 'syntax error\n' }),
  })

  expect(await loadAppArmor(failing, folder, paths)).toMatchObject({
    profile: undefined,
    warnings: ['containers run without AppArmor (syntax error); install the package apparmor'],
  })
})

test('the profile uses the feature set of AppArmor 3.0 if the host has it', async () => {
  writeFileSync(enabled, 'Y\n')
  const text = async (): Promise<string> => {
    let read = ''
    const host = newHost({
      run: async (argv) => {
        read = readFileSync(argv.at(-1) ?? '', 'utf8')
        return { exitCode: 0, stdout: '', stderr: '' }
      },
    })
    await loadAppArmor(host, folder, paths)
    return read
  }

  expect(await text()).toMatch(/^profile /)
  writeFileSync(paths.abi, '')
  expect(await text()).toMatch(/^abi <abi\/3.0>,\nprofile /)
})

test('the profile is loaded again when it is missing', async () => {
  writeFileSync(enabled, 'Y\n')
  let loads = 0
  let exitCode = 0
  const host = newHost({
    run: async () => {
      loads += 1
      return { exitCode, stdout: '', stderr: 'no parser' }
    },
  })
  const { ensure } = await loadAppArmor(host, folder, paths)

  writeFileSync(paths.loaded, 'other (enforce)\ntsswarm-default (enforce)\n')
  await ensure()
  expect(loads).toBe(1)
  writeFileSync(paths.loaded, 'other (enforce)\n')
  await ensure()
  expect(loads).toBe(2)
  exitCode = 1
  await expect(ensure()).rejects.toThrow('cannot be loaded again: no parser')
})
