/**
 * Parses the `driver-opt` options of a service's network attachment. As in Docker, they set the
 * name and sysctls of the network interface in the container. Like Docker's overlay driver, this
 * code ignores options without the prefix `com.docker.network.`.
 *
 * Managers validate the options when a service is created or changed. Nodes validate them again
 * when they create the interface.
 */

import { INTERFACE_NAME_OPTION } from '../lib/docker/network-options.ts'
import { SwarmError } from '../lib/errors.ts'

/**
 * The prefix of Docker's own network options. An unknown option is refused if it has this prefix,
 * and ignored otherwise.
 */
const DOCKER_OPTIONS = 'com.docker.network.'
const SYSCTLS_OPTION = 'com.docker.network.endpoint.sysctls'
/**
 * Matches the names that a user can give to a container's network interface. `lo` and `ethN` are
 * reserved for the node's own use. Quotes, backslashes and `#` are refused, because `ip -batch`
 * interprets them, and one batch holds the commands for many containers.
 */
const NAME = /^(?!eth[0-9]+$|lo$|\.{1,2}$)[^\s\p{Cc}:/,%#"'\\]+$/u
const NAME_BYTES_MAX = 15
/**
 * Matches a per-interface sysctl with its value. The literal text IFNAME is a placeholder for the
 * interface's name.
 */
const SYSCTL = /^net\.(ipv[46]|mpls)\.(conf|neigh)\.IFNAME\.([a-z0-9_]+)=([^\s\p{Cc}/]+)$/u

export type LinkOptions = {
  /** The interface name inside the container. If empty, the node chooses one. */
  readonly name: string
  readonly sysctls: readonly LinkSysctl[]
}

export type LinkSysctl = {
  /** The directory of a per-interface sysctl, relative to `/proc/sys/net`, such as `ipv4/conf`. */
  readonly folder: string
  readonly key: string
  readonly value: string
}

/**
 * Parses a network interface's options. Throws an `invalid-argument` SwarmError that names the
 * invalid option.
 */
export function parseLinkOptions(options: ReadonlyMap<string, string>): LinkOptions {
  let name = ''
  let sysctls: readonly LinkSysctl[] = []
  for (const [option, value] of options) {
    if (option === INTERFACE_NAME_OPTION) {
      if (!NAME.test(value) || new TextEncoder().encode(value).length > NAME_BYTES_MAX)
        throw refusal(
          `${option}: "${value}" is not a name for a link: use up to 15 letters, digits or dashes, and not eth0`,
        )
      name = value
    } else if (option === SYSCTLS_OPTION) sysctls = value.split(',').map(parseSysctl)
    else if (option.startsWith(DOCKER_OPTIONS))
      throw refusal(
        `option "${option}" is not supported, only ${INTERFACE_NAME_OPTION} and ${SYSCTLS_OPTION}`,
      )
  }
  return { name, sysctls }
}

/**
 * Like `parseLinkOptions`, but returns the defaults if an option is invalid. A node uses this,
 * because a stored spec may have such an option.
 */
export function parseStoredLinkOptions(options: ReadonlyMap<string, string>): LinkOptions {
  try {
    return parseLinkOptions(options)
  } catch {
    return { name: '', sysctls: [] }
  }
}

function parseSysctl(text: string): LinkSysctl {
  const [, family, kind, key, value] = SYSCTL.exec(text) ?? []
  if (key === undefined || value === undefined)
    throw refusal(
      `${SYSCTLS_OPTION}: "${text}" is not a sysctl of a link, such as net.ipv4.conf.IFNAME.log_martians=1`,
    )
  return { folder: `${family}/${kind}`, key, value }
}

function refusal(message: string): SwarmError {
  return new SwarmError('invalid-argument', `TaskTemplate.Networks.DriverOpts: ${message}`)
}
