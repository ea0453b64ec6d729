/**
 * Parses the options of the `local` volume driver, as Docker does. The `type`, `device` and `o`
 * options define a file system that is mounted while containers use the volume. Without them, the
 * volume is a plain directory on its node. Managers validate the options when a service is created
 * or updated, and nodes validate them when they create a volume.
 */
import { refusal, withErrorContext } from '../lib/errors.ts'

/** The label that Docker puts on anonymous volumes. */
export const ANONYMOUS_LABEL = 'com.docker.volume.anonymous'
/** The network file system types. */
export const SHARE_TYPES: readonly string[] = ['nfs', 'nfs4', 'cifs']
export const VOLUME_NAME: RegExp = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}$/

export const DRIVER_NAME: RegExp = /^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}$/
/**
 * A plugin's name is stored among the options. All rules for volumes whose data is elsewhere then
 * hold, and an older node refuses the volume instead of making an empty folder.
 */
const DRIVER_OPTION = 'tsswarm.volume-plugin'

export type VolumeRequest = {
  readonly name: string
  readonly labels: ReadonlyMap<string, string>
  readonly options: ReadonlyMap<string, string>
}

export type Volume = VolumeRequest & {
  /** The path of the volume's files on the node. */
  readonly mountpoint: string
  readonly createdMs: number
  /** The tasks whose containers use the volume, including stopped containers. */
  readonly taskIds: readonly string[]
}

/**
 * The arguments for mount(8). They describe a file system, a network share or a host directory. For
 * a host directory, the mount options contain `bind`.
 */
export type VolumeDevice = {
  readonly type: string
  readonly device: string
  readonly options: string
}

/** For each option, the other options that it requires. */
const REQUIRED_OPTIONS: ReadonlyMap<string, readonly string[]> = new Map([
  ['device', ['type']],
  ['type', ['device']],
  ['o', ['device', 'type']],
])

/**
 * Returns the file system to mount for the volume, or undefined for a plain directory or a plugin's volume.
 * If the options are invalid, throws an `invalid-argument` SwarmError with Docker's message.
 */
export function findVolumeDevice(options: ReadonlyMap<string, string>): VolumeDevice | undefined {
  const driver = driverOf(options)
  if (!DRIVER_NAME.test(driver))
    throw refusal(
      `invalid volume driver "${driver}": use the name of a plugin's socket in /run/docker/plugins`,
    )
  if (driver !== 'local') return undefined
  for (const [name, value] of options) {
    const needs = REQUIRED_OPTIONS.get(name)
    if (name === 'size') throw refusal('quota size requested but no quota support')
    if (needs === undefined) throw refusal(`invalid option: "${name}"`)
    if (value.includes('\0')) throw refusal(`invalid option: "${name}" contains a zero byte`)
    const missing = needs.find((other) => !options.has(other))
    if (missing !== undefined) throw refusal(`missing required option: "${missing}"`)
  }
  const { type = '', device = '', o = '' } = Object.fromEntries(options)
  if (type === '' && device === '') return undefined
  if (device === '') throw refusal('missing device in volume options')
  return { type, device, options: o }
}

/**
 * Validates a volume's name and options before any node tries to create the volume. If they are
 * invalid, throws an `invalid-argument` SwarmError with Docker's message.
 */
export function checkVolume({ name, options }: VolumeRequest): void {
  if (!VOLUME_NAME.test(name))
    throw refusal(
      `create ${name}: "${name}" includes invalid characters for a local volume name, only "[a-zA-Z0-9][a-zA-Z0-9_.-]" are allowed. If you intended to pass a host directory, use absolute path`,
    )
  withErrorContext(`create ${name}`, () => findVolumeDevice(options))
}

export function driverOf(options: ReadonlyMap<string, string>): string {
  return options.get(DRIVER_OPTION) ?? 'local'
}

export function withDriver(
  options: ReadonlyMap<string, string>,
  driver: string,
): ReadonlyMap<string, string> {
  const all = new Map(options).set(DRIVER_OPTION, driver)
  if (driver === '' || driver === 'local') all.delete(DRIVER_OPTION)
  return all
}
