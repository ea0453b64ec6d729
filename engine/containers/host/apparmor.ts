/**
 * Loads the AppArmor profile for containers on hosts with AppArmor (Debian, Ubuntu). The profile
 * protects the host, as do masked paths, capabilities and seccomp. The daemon loads the profile at
 * startup. If that fails, containers run without it and the node reports a warning.
 *
 * An upgrade of the `apparmor` package unloads the profile. So before starting a container, the
 * daemon reloads the profile if it is missing.
 */
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf, SwarmError } from '../../../lib/errors.ts'
import { readText } from '../../../lib/io/read-text.ts'
import type { Host } from '../../runtime/host.ts'

export type AppArmor = {
  /** The name of the AppArmor profile. Undefined if containers run without a profile. */
  readonly profile: string | undefined
  readonly warnings: readonly string[]
  /**
   * Reloads the profile if it has been unloaded from the kernel. Throws SwarmError
   * `failed-precondition` on failure.
   */
  readonly ensure: () => Promise<void>
}

export type AppArmorPaths = {
  readonly enabled: string
  /** The file in which the kernel lists the loaded profiles, one per line. */
  readonly loaded: string
  /**
   * The file that defines the AppArmor 3.0 feature set. It is installed by the `apparmor` package.
   */
  readonly abi: string
}

const PROFILE = 'tsswarm-default'
const PATHS: AppArmorPaths = {
  enabled: '/sys/module/apparmor/parameters/enabled',
  loaded: '/sys/kernel/security/apparmor/profiles',
  abi: '/etc/apparmor.d/abi/3.0',
}
/**
 * Pins the profile to the AppArmor 3.0 feature set. In newer feature sets, `network` does not cover
 * Unix sockets, so they would be denied.
 */
const ABI_LINE = 'abi <abi/3.0>,\n'

/**
 * The AppArmor profile for containers. It denies access to sensitive host resources and allows
 * everything else. Host processes and container runtimes may send signals to the container. `runc`
 * and `crun` are listed explicitly, because newer distributions confine them with their own
 * profiles. Ubuntu 26.04 can stack a process's label as `NAME//&unconfined`.
 */
const PROFILE_TEXT = `profile ${PROFILE} flags=(attach_disconnected,mediate_deleted) {
  network,
  deny network alg,
  capability,
  file,
  umount,

  signal (receive) peer=unconfined,
  signal (receive) peer=runc,
  signal (receive) peer=crun,
  signal (send,receive) peer=${PROFILE},
  ptrace (trace,read,tracedby,readby) peer=${PROFILE},
  signal (send,receive) peer="${PROFILE}//&*",
  ptrace (trace,read,tracedby,readby) peer="${PROFILE}//&*",

  deny mount,
  deny /proc/kcore rwklx,
  deny /proc/sysrq-trigger rwklx,
  deny /proc/sys/** w,
  deny /proc/[^0-9]* w,
  deny /sys/[^f]*/** wklx,
  deny /sys/f[^s]*/** wklx,
  deny /sys/fs/[^c]*/** wklx,
  deny /sys/fs/c[^g]*/** wklx,
  deny /sys/fs/cg[^r]*/** wklx,
  deny /sys/firmware/** rwklx,
  deny /sys/devices/virtual/powercap/** rwklx,
  deny /sys/kernel/security/** rwklx,
}
`

/**
 * Writes the containers' AppArmor profile to `directory` and loads it, if the kernel supports
 * AppArmor.
 */
export async function loadAppArmor(
  host: Host,
  directory: string,
  paths: AppArmorPaths = PATHS,
): Promise<AppArmor> {
  const none = { profile: undefined, warnings: [], ensure: async () => undefined }
  if (!readText(paths.enabled).startsWith('Y')) return none
  const load = async (): Promise<string | undefined> => {
    const path = join(directory, 'apparmor-profile')
    const abi = existsSync(paths.abi) ? ABI_LINE : ''
    await writeFile(path, abi + PROFILE_TEXT, { mode: 0o600 })
    return await tryLoad(host, path)
  }
  const failure = await load()
  if (failure !== undefined) {
    const warning = `containers run without AppArmor (${failure}); install the package apparmor`
    return { ...none, warnings: [warning] }
  }
  const ensure = async (): Promise<void> => {
    const loaded = readText(paths.loaded)
    if (loaded === '' || loaded.split('\n').some((line) => line.startsWith(`${PROFILE} (`))) return
    const reason = await load()
    if (reason === undefined) return
    const message = `the AppArmor profile ${PROFILE} was unloaded and cannot be loaded again: ${reason}`
    throw new SwarmError('failed-precondition', message)
  }
  return { profile: PROFILE, warnings: [], ensure }
}

/**
 * Loads the AppArmor profile. Returns undefined on success, or the reason for the failure, such as
 * a missing profile loader.
 */
async function tryLoad(host: Host, path: string): Promise<string | undefined> {
  try {
    const { exitCode, stderr } = await host.run(['apparmor_parser', '--replace', '--quiet', path])
    return exitCode === 0 ? undefined : stderr.trim()
  } catch (error) {
    return messageOf(error)
  }
}
