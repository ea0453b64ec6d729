/**
 * Finds the host devices to pass to a container. Devices are specified by path, by folder (all
 * devices in it) or by CDI name. A privileged container gets all devices. Symbolic links are
 * followed, so /dev/disk/by-id/… works. The rules are the same as for `docker run --device`.
 */
import { realpath } from 'node:fs/promises'
import { SwarmError } from '../../../lib/errors.ts'
import type { ContainerSpec, Device } from '../../../proto/gen/specs.ts'
import {
  ALL_ACCESS,
  type DeviceEdits,
  joinEdits,
  NO_EDITS,
  newRule,
} from '../../containerd/spec/device-edits.ts'
import { type CdiOwner, readCdiDevices } from './cdi.ts'
import { findNode, listNodes } from './device-nodes.ts'

/**
 * Returns the container spec edits for the container's devices. Throws SwarmError
 * `failed-precondition` if a device is missing on the host.
 */
export async function readDevices(
  { devices, privileged }: Pick<ContainerSpec, 'devices' | 'privileged'>,
  owner: CdiOwner,
): Promise<DeviceEdits> {
  const isPath = ({ pathOnHost }: Device): boolean => pathOnHost.startsWith('/')
  const names = devices.filter((device) => !isPath(device)).map(({ pathOnHost }) => pathOnHost)
  return joinEdits([
    // A privileged container needs no per-device access rules, because one wildcard rule allows all
    // devices.
    { ...NO_EDITS, devices: privileged ? await listNodes('/dev', '/dev') : [] },
    ...(await Promise.all(devices.filter(isPath).map(readPath))),
    ...(names.length === 0 ? [] : [await readCdiDevices(names, owner)]),
  ])
}

async function readPath(device: Device): Promise<DeviceEdits> {
  const { pathOnHost, pathInContainer, cgroupPermissions } = device
  const target = pathInContainer || pathOnHost
  const path = await realpath(pathOnHost).catch(() => pathOnHost)
  const node = await findNode(path, target)
  const nodes = node === undefined ? await listNodes(path, target) : [node]
  if (nodes.length === 0)
    throw new SwarmError(
      'failed-precondition',
      `ContainerSpec.Devices: there is no device at ${pathOnHost} on this node`,
      { facts: { path: pathOnHost } },
    )
  const access = cgroupPermissions || ALL_ACCESS
  return { ...NO_EDITS, devices: nodes, rules: nodes.map((each) => newRule(each, access)) }
}
