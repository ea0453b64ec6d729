/**
 * Validates a container's access to its host: privileges, devices, disk space, and the host's PID
 * and IPC namespaces. Docker offers these options only for standalone containers, but tsswarm
 * allows them for services too.
 *
 * The rules and error messages follow `docker run`. One difference is that conflicting options are
 * rejected, where Docker would ignore one of them.
 */
import { SwarmError } from '../../lib/errors.ts'
import type { ContainerSpec, Device } from '../../proto/gen/specs.ts'

/**
 * The minimum disk space limit for a container, in bytes. With less space, its file system could
 * not be created.
 */
const ROOT_BYTES_MIN = 16 * 2 ** 20
/** The format of a CDI device name: vendor.com/class=name. */
const CDI_NAME = /^[A-Za-z][\w.-]*\/[A-Za-z][\w-]*=[A-Za-z0-9][\w.:-]*$/

export function checkHostAccess(container: ContainerSpec): void {
  const { privileged, devices, shmSizeBytes, pidHost, ipcHost, rootSizeBytes } = container
  if (privileged && container.capabilityDrop.length > 0)
    throw refusal('Privileged', 'such a container has all capabilities, leave out CapabilityDrop')
  if (pidHost && container.init)
    throw refusal('Init', 'with PidMode "host" the container uses the node’s init process')
  if (ipcHost && shmSizeBytes > 0)
    throw refusal(
      'ShmSize',
      'with IpcMode "host" the container uses the node’s /dev/shm, so its size cannot be set',
    )
  if (rootSizeBytes > 0 && rootSizeBytes < ROOT_BYTES_MIN)
    throw refusal('StorageOpt.size', `${rootSizeBytes} bytes is below the minimum of 16 MiB`)
  const targets = new Set<string>()
  for (const device of devices) {
    checkDevice(device, privileged)
    const target = device.pathInContainer || device.pathOnHost
    if (targets.has(target)) throw refusal('Devices', `${target} is given twice`)
    targets.add(target)
  }
}

function checkDevice(device: Device, isPrivileged: boolean): void {
  const { pathOnHost, pathInContainer, cgroupPermissions: permissions } = device
  if (!pathOnHost.startsWith('/')) {
    if (!CDI_NAME.test(pathOnHost))
      throw refusal(
        'Devices',
        `"${pathOnHost}" is neither an absolute path nor a CDI name like vendor.com/class=name`,
      )
    if (pathInContainer !== '' || permissions !== '')
      throw refusal(
        'Devices',
        `${pathOnHost}: its CDI file sets the path and permissions, so leave them out`,
      )
    return
  }
  for (const path of [pathOnHost, pathInContainer])
    if (
      path !== '' &&
      (!path.startsWith('/') || path.includes('\0') || /\/\.\.(?:\/|$)/.test(path))
    )
      throw refusal('Devices', `"${path}" is not an absolute path`)
  if (!/^[rwm]*$/.test(permissions) || new Set(permissions).size < permissions.length)
    throw refusal('Devices', `${pathOnHost}: "${permissions}" must consist of r, w and m`)
  if (isPrivileged && permissions !== '' && permissions.length < 3)
    throw refusal('Devices', `${pathOnHost}: a privileged container has full access to all devices`)
}

function refusal(field: string, message: string): SwarmError {
  return new SwarmError('invalid-argument', `ContainerSpec.${field}: ${message}`)
}
