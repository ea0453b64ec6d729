/** Tests how devices are read from the files of the Container Device Interface (CDI). */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { savedForms } from '../../../test/saved-texts.ts'
import type { DeviceEdits } from '../../containerd/spec/device-edits.ts'
import { readCdiDevices } from './cdi.ts'

let root: string

beforeEach(() => {
  root = mkdtempSync(join(tmpdir(), 'tsswarm-cdi-'))
  for (const name of ['etc', 'run']) mkdirSync(join(root, name))
})

afterEach(() => {
  rmSync(root, { recursive: true })
})

const write = (name: string, text: string | object): void =>
  writeFileSync(join(root, name), typeof text === 'string' ? text : JSON.stringify(text))

const read = (...names: readonly string[]): Promise<DeviceEdits> =>
  readCdiDevices(names, { uid: 7, gid: 8 }, [join(root, 'etc'), join(root, 'run'), '/no/folder'])

/** Returns the contents of a CDI file that describes one device of kind acme.com/gpu. */
const gpu = (containerEdits: object, common: object = {}): object => ({
  cdiVersion: '0.6.0',
  kind: 'acme.com/gpu',
  devices: [{ name: '0', containerEdits }],
  containerEdits: common,
})

test('a YAML file defines nodes, mounts, variables, groups and hooks, and common edits apply once', async () => {
  write(
    'etc/acme.yaml',
    `
cdiVersion: 0.6.0
kind: acme.com/gpu
devices:
  - name: "0"
    containerEdits:
      deviceNodes:
        - path: /dev/acme0
          hostPath: /dev/null
          permissions: rw
  - name: all
    containerEdits:
      deviceNodes:
        - { path: /dev/acme1, type: b, major: 9, minor: 5, fileMode: 432, uid: 1, gid: 2 }
        - { path: /dev/seen, hostPath: /dev/zero, permissions: none }
      additionalGids: [44]
containerEdits:
  env: [ACME=void]
  hooks:
    - hookName: createContainer
      path: /usr/bin/acme-hook
      args: [acme-hook, links]
      timeout: 5
  mounts:
    - { hostPath: /usr/lib/acme.so, containerPath: /usr/lib/acme.so, options: [ro, nosuid] }
`,
  )

  const own = { uid: 7, gid: 8, fileMode: 0o666 }
  expect(await read('acme.com/gpu=0', 'acme.com/gpu=all')).toEqual({
    devices: [
      { path: '/dev/acme0', type: 'c', major: 1, minor: 3, ...own },
      { path: '/dev/acme1', type: 'b', major: 9, minor: 5, fileMode: 0o660, uid: 1, gid: 2 },
      { path: '/dev/seen', type: 'c', major: 1, minor: 5, ...own },
    ],
    rules: [
      { allow: true, type: 'c', major: 1, minor: 3, access: 'rw' },
      { allow: true, type: 'b', major: 9, minor: 5, access: 'rwm' },
    ],
    env: ['ACME=void'],
    mounts: [
      {
        destination: '/usr/lib/acme.so',
        source: '/usr/lib/acme.so',
        type: 'bind',
        options: ['rbind', 'ro', 'nosuid'],
      },
    ],
    hooks: {
      createContainer: [
        { path: '/usr/bin/acme-hook', args: ['acme-hook', 'links'], env: [], timeout: 5 },
      ],
    },
    groups: [44],
  })
})

test.each(
  [gpu({ env: ['A=1'] })].flatMap((file) => savedForms(JSON.stringify(file, undefined, 1))),
)('a file is read in %s', async (_form, bytes) => {
  for (const name of ['etc/a.json', 'etc/a.yaml']) {
    writeFileSync(join(root, name), bytes)
    expect((await read('acme.com/gpu=0')).env).toEqual(['A=1'])
    rmSync(join(root, name))
  }
})

test('the error for an invalid file gives its name and line', async () => {
  write('etc/a.json', '{\n "kind": "acme.com/gpu",\n}')

  await expect(read('acme.com/gpu=0')).rejects.toThrow('a.json is not valid JSON: line 3, column 1')
})

test('the last folder wins if two files describe the same device', async () => {
  write('etc/a.json', gpu({ env: ['FROM=etc'] }))
  write('run/a.json', gpu({ env: ['FROM=run'] }))

  expect((await read('acme.com/gpu=0')).env).toEqual(['FROM=run'])
})

test.each<[string, object | string, string]>([
  ['an unknown device', gpu({}), 'no CDI device acme.com/gpu=9: there are acme.com/gpu=0'],
  ['a file that is broken', '{', 'its CDI files list no devices; '],
  ['a file with more than is known', { kind: 'a', nets: 1 }, 'a.json.nets: unknown field'],
])('%s is refused with an explanation', async (_name, file, message) => {
  write('etc/a.json', file)

  await expect(read('acme.com/gpu=9')).rejects.toThrow(message)
})

test.each<[object, string]>([
  [{ netDevices: [{}] }, 'containerEdits.netDevices: unknown field'],
  [
    { deviceNodes: [{ path: '/dev/gone' }] },
    'deviceNodes[0].path: there is no device at /dev/gone',
  ],
  [{ hooks: [{ hookName: 'later' }] }, 'hooks[0].hookName: "later" must be one of prestart'],
])('a device that needs %j is refused', async (edits, message) => {
  write('etc/a.json', gpu(edits))

  await expect(read('acme.com/gpu=0')).rejects.toThrow(message)
})
