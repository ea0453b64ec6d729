/**
 * Describes the edits to a container's OCI spec that its devices require. A device from a CDI
 * (Container Device Interface) file can also add mounts, environment variables, groups and hooks.
 * `devices.ts` and `cdi.ts` determine the edits, and `spec.ts` applies them.
 */
import type { OciDevice, OciDeviceRule, OciHooks, OciMount } from './oci.ts'

export type DeviceEdits = {
  readonly devices: readonly OciDevice[]
  readonly rules: readonly OciDeviceRule[]
  readonly env: readonly string[]
  readonly mounts: readonly OciMount[]
  readonly hooks: OciHooks
  readonly groups: readonly number[]
}

export const NO_EDITS: DeviceEdits = {
  devices: [],
  rules: [],
  env: [],
  mounts: [],
  hooks: {},
  groups: [],
}

/** All permissions for a device: reading (r), writing (w) and creating its device node (m). */
export const ALL_ACCESS = 'rwm'

/**
 * Each device requires additions to the container's OCI spec, such as device nodes, mounts and
 * hooks. Merges the additions of several devices, preserving their order.
 */
export function joinEdits(all: readonly DeviceEdits[]): DeviceEdits {
  const hooks = new Map<string, OciHooks[string]>()
  for (const [name, some] of all.flatMap((edits) => Object.entries(edits.hooks)))
    hooks.set(name, [...(hooks.get(name) ?? []), ...some])
  // If several devices have the same path in the container, keep only the last one. Given
  // duplicates, runc would use the first.
  const devices = new Map(all.flatMap((edits) => edits.devices).map((each) => [each.path, each]))
  return {
    devices: [...devices.values()],
    rules: all.flatMap((edits) => edits.rules),
    env: all.flatMap((edits) => edits.env),
    mounts: all.flatMap((edits) => edits.mounts),
    hooks: Object.fromEntries(hooks),
    groups: all.flatMap((edits) => edits.groups),
  }
}

/**
 * Returns a cgroup rule that lets the container use the device with the permissions in `access`.
 */
export function newRule({ type, major, minor }: OciDevice, access: string): OciDeviceRule {
  return { allow: true, type, major, minor, access }
}
