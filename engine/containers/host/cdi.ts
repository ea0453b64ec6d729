/**
 * Looks up devices by name in the Container Device Interface files (CDI 0.3 to 1.0) in /etc/cdi and
 * /run/cdi. Vendor tools such as `nvidia-ctk cdi generate` write these files. For each device, they
 * list the device nodes, mounts, environment variables, groups and hooks that a container needs. If
 * two files describe the same device, the one in /run/cdi wins. An unknown setting is an error,
 * because ignoring it could leave the device only partly working.
 */
import { readdir, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { SwarmError } from '../../../lib/errors.ts'
import { Fields } from '../../../lib/json/json-fields.ts'
import { parseJsonText } from '../../../lib/json/json-text.ts'
import { decodeText } from '../../../lib/text-file.ts'
import {
  ALL_ACCESS,
  type DeviceEdits,
  joinEdits,
  newRule,
} from '../../containerd/spec/device-edits.ts'
import type { OciDevice, OciHook, OciMount } from '../../containerd/spec/oci.ts'
import { findNode } from './device-nodes.ts'

/**
 * The user that runs the container's main process. This user owns any device nodes that have no
 * owner in the CDI file.
 */
export type CdiOwner = { readonly uid: number; readonly gid: number }

type CdiFile = {
  readonly kind: string
  /** The devices in a CDI file, by name. Their `containerEdits` are read only when they are used. */
  readonly devices: ReadonlyMap<string, Fields>
  /** The whole file. Its `containerEdits` apply to any container using one of the file's devices. */
  readonly common: Fields
}

const FOLDERS = ['/etc/cdi', '/run/cdi']
/**
 * The `permissions` value that grants no access, in a Container Device Interface (CDI) file. The
 * device node is created in the container, but cannot be used.
 */
const NO_ACCESS = 'none'
const FILE_MODE = 0o666
const HOOK_NAMES = [
  ...(['prestart', 'createRuntime', 'createContainer'] as const),
  ...(['startContainer', 'poststart', 'poststop'] as const),
]

/**
 * Returns the container spec edits for the named CDI devices. Throws SwarmError
 * `failed-precondition` if a device is not in any CDI file.
 */
export async function readCdiDevices(
  names: readonly string[],
  owner: CdiOwner,
  folders: readonly string[] = FOLDERS,
): Promise<DeviceEdits> {
  const { files, faults } = await readFiles(folders)
  const used = new Set<CdiFile>()
  const places: Fields[] = []
  for (const name of names) {
    const [kind = '', device = ''] = name.split('=')
    const file = files.findLast((each) => each.kind === kind && each.devices.has(device))
    const place = file?.devices.get(device)
    if (file === undefined || place === undefined) throw unknownDevice(name, { files, faults })
    if (!used.has(file)) places.push(file.common)
    used.add(file)
    places.push(place)
  }
  return joinEdits(await Promise.all(places.map((place) => readEdits(place, owner))))
}

function unknownDevice(
  name: string,
  known: { readonly files: readonly CdiFile[]; readonly faults: readonly string[] },
): SwarmError {
  const all = known.files.flatMap(({ kind, devices }) =>
    [...devices.keys()].map((d) => `${kind}=${d}`),
  )
  const there = all.length === 0 ? 'its CDI files list no devices' : `there are ${all.join(', ')}`
  return new SwarmError(
    'failed-precondition',
    [`ContainerSpec.Devices: this node has no CDI device ${name}: ${there}`, ...known.faults].join(
      '; ',
    ),
    { facts: { device: name } },
  )
}

/**
 * Reads all CDI files. An unreadable file is skipped and reported in `faults`, so that the devices
 * in the other files stay usable.
 */
async function readFiles(
  folders: readonly string[],
): Promise<{ readonly files: readonly CdiFile[]; readonly faults: readonly string[] }> {
  const files: CdiFile[] = []
  const faults: string[] = []
  for (const folder of folders) {
    const names = await readdir(folder).catch(() => [])
    for (const name of names.filter((each) => /\.(?:json|ya?ml)$/.test(each)).sort()) {
      const path = join(folder, name)
      try {
        files.push(parseFile(new Fields(await readDocument(path), path)))
      } catch (error) {
        faults.push(
          error instanceof SwarmError ? error.message : `${path} cannot be read: ${error}`,
        )
      }
    }
  }
  return { files, faults }
}

async function readDocument(path: string): Promise<unknown> {
  const text = decodeText(await readFile(path), path)
  if (path.endsWith('.json')) return parseJsonText(text, path)
  // The YAML parser is loaded only when a file needs it, because few nodes have CDI files.
  const { parse } = await import('yaml')
  return parse(text)
}

function parseFile(fields: Fields): CdiFile {
  fields.allowOnly(['cdiVersion', 'kind', 'annotations', 'devices', 'containerEdits'])
  const devices = fields.objects('devices', (device) => {
    device.allowOnly(['name', 'annotations', 'containerEdits'])
    return [device.text('name'), device] as const
  })
  return { kind: fields.text('kind'), devices: new Map(devices), common: fields }
}

async function readEdits(place: Fields, owner: CdiOwner): Promise<DeviceEdits> {
  const fields = place.object('containerEdits', (edits) => edits)
  fields.allowOnly(['env', 'deviceNodes', 'mounts', 'hooks', 'additionalGids'])
  const described = fields.objects('deviceNodes', (node) => node)
  const nodes = await Promise.all(described.map((node) => readNode(node, owner)))
  const hooks = fields.objects('hooks', parseHook)
  const byName = HOOK_NAMES.map((name) => {
    return [name, hooks.filter((hook) => hook.name === name).map(({ hook }) => hook)] as const
  })
  return {
    devices: nodes.map(({ device }) => device),
    rules: nodes.flatMap(({ device, access }) =>
      access === NO_ACCESS ? [] : [newRule(device, access || ALL_ACCESS)],
    ),
    env: fields.texts('env'),
    mounts: fields.objects('mounts', parseMount),
    hooks: Object.fromEntries(byName.filter(([, some]) => some.length > 0)),
    groups: fields.items('additionalGids', (gids, gid) => gids.findCount(gid) ?? 0),
  }
}

/**
 * Returns the device node that a CDI file describes. If the file omits the device type and major
 * and minor numbers, they are taken from the host's device node.
 */
async function readNode(
  fields: Fields,
  owner: CdiOwner,
): Promise<{ readonly device: OciDevice; readonly access: string }> {
  fields.allowOnly([
    ...['path', 'hostPath', 'type', 'major', 'minor', 'fileMode', 'permissions', 'uid', 'gid'],
  ])
  const path = fields.text('path')
  const hostPath = fields.text('hostPath') || path
  const major = fields.findCount('major') ?? 0
  const minor = fields.findCount('minor') ?? 0
  const isSaid = fields.text('type') !== '' && major + minor > 0
  const numbers = isSaid
    ? { type: fields.choice('type', ['b', 'c']), major, minor }
    : await findNode(hostPath, path)
  if (numbers === undefined) throw fields.refuse('path', `there is no device at ${hostPath}`)
  const device: OciDevice = {
    path,
    type: numbers.type,
    major: numbers.major,
    minor: numbers.minor,
    fileMode: fields.findCount('fileMode') ?? FILE_MODE,
    uid: fields.findCount('uid') ?? owner.uid,
    gid: fields.findCount('gid') ?? owner.gid,
  }
  return { device, access: fields.text('permissions') }
}

function parseMount(fields: Fields): OciMount {
  fields.allowOnly(['hostPath', 'containerPath', 'options', 'type'])
  const type = fields.text('type') || 'bind'
  const options = fields.texts('options')
  const isPlain = type === 'bind' && !options.some((option) => /^r?bind$/.test(option))
  return {
    destination: fields.text('containerPath'),
    type,
    source: fields.text('hostPath'),
    options: isPlain ? ['rbind', ...options] : options,
  }
}

function parseHook(fields: Fields): {
  readonly name: (typeof HOOK_NAMES)[number]
  readonly hook: OciHook
} {
  fields.allowOnly(['hookName', 'path', 'args', 'env', 'timeout'])
  const timeout = fields.findCount('timeout')
  return {
    name: fields.choice('hookName', HOOK_NAMES),
    hook: {
      path: fields.text('path'),
      args: fields.texts('args'),
      env: fields.texts('env'),
      ...(timeout === undefined ? {} : { timeout }),
    },
  }
}
