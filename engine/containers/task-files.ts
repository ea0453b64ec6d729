/**
 * Writes /etc/hosts, /etc/hostname and /etc/resolv.conf for each container, in the same format as
 * Docker. Each task's files are in its own folder under `tasks/` and are mounted into the
 * container.
 */
import { mkdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { HOST_GATEWAY, isGatewayLine } from '../../lib/docker/network-options.ts'
import type { ContainerSpec } from '../../proto/gen/specs.ts'
import type { NetworkAttachment } from '../runtime/host.ts'
import { withDns } from './resolv-conf.ts'

export type TaskFilePaths = {
  readonly hosts: string
  readonly hostname: string
  readonly resolvConf: string
}

/**
 * Returns the host paths of a container's hosts, hostname and resolv.conf files, which are in the
 * task's folder.
 */
export function listTaskFiles(folder: string): TaskFilePaths {
  return {
    hosts: join(folder, 'hosts'),
    hostname: join(folder, 'hostname'),
    resolvConf: join(folder, 'resolv.conf'),
  }
}

/**
 * Writes the container's /etc/hosts, /etc/hostname and /etc/resolv.conf, and returns their paths.
 * If the container uses the host's network, its /etc/hosts begins with the contents of the host's
 * file. `gateway` is the address at which containers reach this node.
 */
export async function writeTaskFiles(
  folder: string,
  hostname: string,
  network: NetworkAttachment & { readonly gateway: string },
  spec: Pick<ContainerSpec, 'hosts' | 'dns'>,
): Promise<TaskFilePaths> {
  await mkdir(folder, { recursive: true, mode: 0o755 })
  const paths = listTaskFiles(folder)
  const hosts =
    network.netnsPath === undefined
      ? await readFile('/etc/hosts', 'utf8').catch(() => formatHosts(hostname, undefined))
      : formatHosts(hostname, network.ownAddress)
  const further = spec.hosts
    .map((line) => `${isGatewayLine(line) ? line.replace(HOST_GATEWAY, network.gateway) : line}\n`)
    .join('')
  await writeFile(paths.hosts, `${hosts}${further}`, { mode: 0o644 })
  await writeFile(paths.hostname, `${hostname}\n`, { mode: 0o644 })
  await writeFile(paths.resolvConf, withDns(network.resolvConf, spec.dns), { mode: 0o644 })
  return paths
}

/**
 * Returns the contents of /etc/hosts for a container that does not use the host's network. If the
 * hostname includes a domain, the short name is listed too, as in Docker.
 */
function formatHosts(hostname: string, address: string | undefined): string {
  const short = hostname.split('.', 1)[0] ?? ''
  const names = short === hostname || short === '' ? hostname : `${hostname} ${short}`
  const lines = [
    '127.0.0.1\tlocalhost',
    '::1\tlocalhost ip6-localhost ip6-loopback',
    'fe00::\tip6-localnet',
    'ff00::\tip6-mcastprefix',
    'ff02::1\tip6-allnodes',
    'ff02::2\tip6-allrouters',
    ...(address === undefined ? [] : [`${address}\t${names}`]),
  ]
  return `${lines.join('\n')}\n`
}
