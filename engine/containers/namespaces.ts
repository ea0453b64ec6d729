/** Puts a container that has not started into the namespaces of a running one. */
import { SwarmError } from '../../lib/errors.ts'
import { RESOLV_CONF } from '../../lib/linux-paths.ts'
import type { ContainerdClient } from '../containerd/client.ts'
import { changeSpec, getRecord, specOf } from '../containerd/container-records.ts'
import type { OciSpec } from '../containerd/spec/oci.ts'
import { withoutNetworkDefaults } from '../containerd/spec/spec.ts'
import type { Lifecycle } from './lifecycle.ts'

type Sources = {
  readonly client: ContainerdClient
  readonly lifecycle: Pick<Lifecycle, 'findProcess'>
}

const NETWORK_FILES = ['/etc/hosts', '/etc/hostname', RESOLV_CONF]
/** The file in /proc/PID/ns for each type of namespace that containers can share. */
const NAMESPACE_FILES = { network: 'net', pid: 'pid', ipc: 'ipc' } as const

export async function joinNamespace(
  { client, lifecycle }: Sources,
  id: string,
  otherId: string,
  type: keyof typeof NAMESPACE_FILES,
): Promise<void> {
  const other = await lifecycle.findProcess(otherId)
  if (other === undefined || other.pid === 0 || other.status === 'stopped')
    throw new SwarmError(
      'already-exists',
      `cannot join ${type} namespace of a non running container: ${otherId} is not running`,
    )
  const path = `/proc/${other.pid}/ns/${NAMESPACE_FILES[type]}`
  await changeSpec(client, id, (given) => {
    const spec = type === 'network' ? withoutNetworkDefaults(given) : given
    const others = spec.linux.namespaces.filter((each) => each.type !== type)
    return { ...spec, linux: { ...spec.linux, namespaces: [...others, { type, path }] } }
  })
}

/**
 * Both containers get the same files, as in Docker. A VPN changes its name server after its start,
 * and a copy would send the other container's questions past it.
 */
export async function joinNetwork(sources: Sources, id: string, otherId: string): Promise<void> {
  await joinNamespace(sources, id, otherId, 'network')
  const other = specOf(await getRecord(sources.client, otherId))
  const isOwn = (source: string, ownerId: string): boolean => source.includes(`/${ownerId}/`)
  await changeSpec(sources.client, id, (spec) => ({
    ...spec,
    ...(spec.hostname && other.hostname && renameHost(spec, other.hostname)),
    mounts: spec.mounts.map((mount) => {
      const shared = other.mounts.findLast(({ destination }) => destination === mount.destination)
      // A file that the user has mounted there stays.
      const isShared = NETWORK_FILES.includes(mount.destination) && isOwn(mount.source, id)
      return isShared && shared && isOwn(shared.source, otherId)
        ? { ...mount, source: shared.source }
        : mount
    }),
  }))
}

function renameHost(spec: OciSpec, hostname: string): Pick<OciSpec, 'hostname' | 'process'> {
  const own = `HOSTNAME=${spec.hostname}`
  const env = spec.process.env.map((each) => (each === own ? `HOSTNAME=${hostname}` : each))
  return { hostname, process: { ...spec.process, env } }
}
