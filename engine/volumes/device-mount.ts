/**
 * Mounts the device or network share specified in a volume's options, like Docker's `local` volume
 * driver. It does not use mount helpers such as `mount.nfs`, so it has to resolve the server's
 * hostname itself.
 */
import { isIP } from 'node:net'
import type { VolumeDevice } from '../../rules/volume-options.ts'
import { SHARE_TYPES } from '../../rules/volume-options.ts'

const SHARE_TIMEOUT_MS = 10_000
const DISK_TIMEOUT_MS = 60_000

export type Resolve = (name: string) => Promise<string>

/**
 * Returns the mount as a line in /etc/fstab format. The line is passed to `mount` in a file,
 * because it may contain passwords, and command arguments are visible to all users of the host.
 */
export async function planDeviceMount(
  wanted: VolumeDevice,
  target: string,
  resolve: Resolve,
): Promise<string> {
  const { type, device, options } = await withAddress(wanted, resolve)
  // `rprivate` stops mount events from propagating between the volume and its source on the host.
  // Without it, unmounting the volume could also unmount file systems inside the source folder.
  const all = [options, 'rprivate'].filter((option) => option !== '').join(',')
  const fields = [device, target, type === '' ? 'none' : type, all]
  return `${fields.map(escapeField).join(' ')} 0 0\n`
}

/**
 * Returns the command that mounts a volume at `target`. `table` is the path to an fstab-format file
 * that contains the line from `planDeviceMount`.
 */
export function mountCommand(table: string, target: string): readonly string[] {
  return [
    ...['env', 'LIBMOUNT_FORCE_MOUNT2=always', 'mount', '--internal-only'],
    ...['--fstab', table, '--target', target],
  ]
}

/**
 * Returns the timeout for mounting a volume. A network share gets a short timeout, so that an
 * unresponsive server is reported quickly. A disk gets a long one, because it may need recovery
 * after a crash.
 */
export function mountTimeoutMs({ type }: VolumeDevice): number {
  return SHARE_TYPES.includes(type) ? SHARE_TIMEOUT_MS : DISK_TIMEOUT_MS
}

function escapeField(field: string): string {
  return field.replaceAll(
    /[\s\\#]/g,
    (char) => `\\${char.charCodeAt(0).toString(8).padStart(3, '0')}`,
  )
}

/**
 * Replaces the server's hostname with its IP address. For NFS, the hostname is in the `addr`
 * option. For CIFS, it is either in that option or in the device, as in `//SERVER/SHARE`.
 */
async function withAddress(wanted: VolumeDevice, resolve: Resolve): Promise<VolumeDevice> {
  const { type, device, options } = wanted
  if (!SHARE_TYPES.includes(type)) return wanted
  const [, before = '', server] = /^((?:.*,)?addr=)([^,]*)/.exec(options) ?? []
  if (server !== undefined) {
    const rest = options.slice(before.length + server.length)
    return { ...wanted, options: `${before}${await addressOf(server, resolve)}${rest}` }
  }
  const [, host] = /^\/\/([^/]+)\//.exec(device) ?? []
  if (type !== 'cifs' || host === undefined) return wanted
  return {
    ...wanted,
    device: `//${await addressOf(host, resolve)}${device.slice(host.length + 2)}`,
  }
}

async function addressOf(name: string, resolve: Resolve): Promise<string> {
  return name === '' || isIP(name) !== 0 ? name : resolve(name)
}
