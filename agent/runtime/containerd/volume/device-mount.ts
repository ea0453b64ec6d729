/**
 * Mounts the device or network share that a volume's options name, like Docker's volume driver
 * `local`. Mount helpers such as `mount.nfs`, which normally resolve the server's name, are not
 * used, so this file resolves the name itself.
 */
import { isIP } from 'node:net'
import type { VolumeDevice } from '../../../../proto/volume-options.ts'

/** The types of network file systems. */
const SHARES: readonly string[] = ['nfs', 'nfs4', 'cifs']
const SHARE_MS = 10_000
const DISK_MS = 60_000

/** Returns one of the addresses of the server with this name. */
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
  // With the option `rprivate`, the mount is independent of its source on the host. Otherwise,
  // unmounting the volume could also unmount file systems inside of the source folder.
  const all = [options, 'rprivate'].filter((option) => option !== '').join(',')
  const fields = [device, target, type === '' ? 'none' : type, all]
  return `${fields.map(escapeField).join(' ')} 0 0\n`
}

/**
 * Returns the command that mounts a volume at `target`. `table` is the path of a file in the format
 * of `/etc/fstab`, which contains the line from `planDeviceMount`.
 */
export function mountCommand(table: string, target: string): readonly string[] {
  return [
    ...['env', 'LIBMOUNT_FORCE_MOUNT2=always', 'mount', '--internal-only'],
    ...['--fstab', table, '--target', target],
  ]
}

/**
 * Returns the timeout for mounting a volume. It is short for a network share, so that an
 * unresponsive server is reported soon, and long for a disk, which may need recovery after a crash.
 */
export function mountTimeoutMs({ type }: VolumeDevice): number {
  return SHARES.includes(type) ? SHARE_MS : DISK_MS
}

function escapeField(field: string): string {
  return field.replaceAll(
    /[\s\\#]/g,
    (char) => `\\${char.charCodeAt(0).toString(8).padStart(3, '0')}`,
  )
}

/**
 * Replaces the name of the server with its address. For NFS, the name is in the option `addr`. For
 * CIFS, it is in this option or in the device, such as `//SERVER/SHARE`.
 */
async function withAddress(wanted: VolumeDevice, resolve: Resolve): Promise<VolumeDevice> {
  const { type, device, options } = wanted
  if (!SHARES.includes(type)) return wanted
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
