/** Tests every rule for a container's access to its host. */
import { expect, test } from 'vitest'
import { type ContainerSpec, emptyContainerSpec, emptyDevice } from '../../proto/gen/specs.ts'
import { checkHostAccess } from './validate-host-access.ts'

const check = (part: Partial<ContainerSpec>): void =>
  checkHostAccess({ ...emptyContainerSpec, ...part })

function devices(...paths: readonly string[]): Partial<ContainerSpec> {
  return {
    devices: paths.map((text) => {
      const [pathOnHost = '', pathInContainer = '', cgroupPermissions = ''] = text.split('|')
      return { ...emptyDevice, pathOnHost, pathInContainer, cgroupPermissions }
    }),
  }
}

test.each<[string, Partial<ContainerSpec>]>([
  ['privileges', { privileged: true, capabilityAdd: ['ALL'], seccompUnconfined: true }],
  ['paths', devices('/dev/fuse', '/dev/a|/dev/b|rw', '/dev/snd')],
  ['CDI names', devices('nvidia.com/gpu=all', 'nvidia.com/gpu=0:1')],
  ['namespaces of the host', { pidHost: true, ipcHost: true }],
])('accepts %s', (_name, part) => {
  expect(() => check(part)).not.toThrow()
})

test.each<[string, Partial<ContainerSpec>, string]>([
  ['privileges without some', { privileged: true, capabilityDrop: ['CHOWN'] }, 'CapabilityDrop'],
  [
    'a small root',
    { rootSizeBytes: 2 ** 20 },
    'StorageOpt.size: 1048576 bytes is below the minimum',
  ],
  ['an init beside the node’s', { pidHost: true, init: true }, 'ContainerSpec.Init: with PidMode'],
  ['a size of shared memory', { ipcHost: true, shmSizeBytes: 1 }, 'ShmSize: with IpcMode "host"'],
  ['a word', devices('fuse'), '"fuse" is neither an absolute path nor a CDI name'],
  ['a CDI name at a path', devices('a.com/b=c|/dev/c'), 'a.com/b=c: its CDI file sets the path'],
  ['a relative path', devices('/dev/a|b'), '"b" is not an absolute path'],
  ['a way out', devices('/dev/../a'), '"/dev/../a" is not an absolute path'],
  ['permissions', devices('/dev/a||x'), '/dev/a: "x" must consist of r, w and m'],
  ['a permission twice', devices('/dev/a||rr'), '"rr" must consist of'],
  ['a path twice', devices('/dev/a', '/dev/b|/dev/a'), 'ContainerSpec.Devices: /dev/a is given'],
  [
    'fewer permissions than all',
    { privileged: true, ...devices('/dev/a||r') },
    'a privileged container has full access to all devices',
  ],
])('refuses %s', (_name, part, message) => {
  expect(() => check(part)).toThrow(message)
})
