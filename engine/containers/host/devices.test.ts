/**
 * Tests how a container's devices are found by path. The tests use devices that every Linux machine
 * has, such as /dev/null.
 */
import { mkdtempSync, rmSync, statSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { emptyDevice } from '../../../proto/gen/specs.ts'
import { readDevices } from './devices.ts'

const ROOT = { uid: 0, gid: 0 }

test('a device gets the requested path and permissions', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'tsswarm-devices-'))
  const link = join(folder, 'by-id')
  symlinkSync('/dev/zero', link)
  const devices = [
    { ...emptyDevice, pathOnHost: '/dev/null', cgroupPermissions: 'r' },
    { ...emptyDevice, pathOnHost: link, pathInContainer: '/dev/other' },
  ]

  const edits = await readDevices({ devices, privileged: false }, ROOT)

  rmSync(folder, { recursive: true })
  const fileMode = statSync('/dev/null').mode & 0o777
  expect(edits.devices).toMatchObject([
    { path: '/dev/null', type: 'c', major: 1, minor: 3, fileMode },
    { path: '/dev/other', type: 'c', major: 1, minor: 5 },
  ])
  expect(edits.rules).toEqual([
    { allow: true, type: 'c', major: 1, minor: 3, access: 'r' },
    { allow: true, type: 'c', major: 1, minor: 5, access: 'rwm' },
  ])
})

test('a folder adds all of its devices, except those that each container has for itself', async () => {
  const devices = [{ ...emptyDevice, pathOnHost: '/dev', pathInContainer: '/host' }]

  const folder = await readDevices({ devices, privileged: false }, ROOT)
  const own = { ...emptyDevice, pathOnHost: '/dev/zero', pathInContainer: '/dev/null' }
  const every = await readDevices({ devices: [own], privileged: true }, ROOT)

  expect(folder.devices.map(({ path }) => path)).toContain('/host/null')
  expect(folder.rules).toHaveLength(folder.devices.length)
  expect(every.devices.filter(({ path }) => path === '/dev/null')).toMatchObject([{ minor: 5 }])
  expect(every.devices.filter(({ path }) => /^\/dev\/(?:pts\/|console)/.test(path))).toEqual([])
})

test('a path that is not a device is refused', async () => {
  const devices = [{ ...emptyDevice, pathOnHost: '/dev/none' }]

  await expect(readDevices({ devices, privileged: false }, ROOT)).rejects.toThrow(
    'there is no device at /dev/none on this node',
  )
})
