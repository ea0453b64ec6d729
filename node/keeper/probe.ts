/**
 * Detects the host's features by trying each one, because a kernel may advertise a feature that
 * does not work. For example, a nested overlayfs may mount but then refuse to create files. If a
 * feature is missing, `node inspect` shows a warning with the remedy.
 *
 * This module also raises the host's inotify limit. It makes no other lasting change.
 */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { hasSystemd, isUnified } from './cgroup.ts'
import type { CommandRunner } from './command-runner.ts'
import type { HostPaths } from './host-paths.ts'
import type { CommandResult } from './protocol.ts'
import { findSelinux } from './selinux.ts'

const TIMEOUT_MS = 10_000
/**
 * The host's inotify instance limit is raised to this value. With cgroup v2, each container's shim
 * needs one instance, so the kernel's default allows only about 128 containers.
 */
const INOTIFY_INSTANCES = 8_192
const INOTIFY_PATH = '/proc/sys/fs/inotify/max_user_instances'

export type ProbeResult = {
  readonly snapshotter: 'overlayfs' | 'native'
  readonly cgroupDriver: 'cgroupfs' | 'systemd'
  /** Whether the node supports encrypted networks. */
  readonly hasWireGuard: boolean
  readonly warnings: readonly string[]
}

type Command = { readonly argv: readonly string[]; readonly input?: string }

type Attempt = Command & {
  /** The warning shown if the host lacks the feature, including how to fix it. */
  readonly remedy: string
}

type Attempts = (command: Command) => Promise<CommandResult>

/**
 * Probes which container and network features the host supports. This takes about half a second. A
 * non-root node needs none of these features, so it skips the probes.
 */
export async function probeHost(paths: HostPaths, commands: CommandRunner): Promise<ProbeResult> {
  const attempt = newAttempts(commands)
  const cgroupDriver = hasSystemd() && isUnified() ? 'systemd' : 'cgroupfs'
  if (process.getuid?.() !== 0)
    return { snapshotter: 'native', cgroupDriver, hasWireGuard: false, warnings: [] }
  const warnings = [...raiseInotifyLimit(), ...findSelinux(), ...(await tryNetwork(attempt, paths))]
  const hasWireGuard = await tryWireGuard(attempt, paths)
  const overlay = await tryOverlay(attempt, paths)
  if (overlay.exitCode === 0)
    return { snapshotter: 'overlayfs', cgroupDriver, hasWireGuard, warnings }
  const warning =
    `overlayfs does not work in ${paths.stateDirectory} (${firstLine(overlay.stderr)}): images are ` +
    'copied instead; put the state directory on ext4 or xfs'
  return {
    ...{ snapshotter: 'native', cgroupDriver, hasWireGuard },
    warnings: [...warnings, warning],
  }
}

function raiseInotifyLimit(): readonly string[] {
  try {
    if (Number(readFileSync(INOTIFY_PATH, 'utf8')) < INOTIFY_INSTANCES) {
      writeFileSync(INOTIFY_PATH, String(INOTIFY_INSTANCES))
    }
    return []
  } catch {
    return [
      `fs.inotify.max_user_instances cannot be raised: only about 128 tasks can run; set it to ${INOTIFY_INSTANCES}`,
    ]
  }
}

/**
 * Tests overlayfs, which containers use as their file system. In a separate mount namespace, it
 * stacks two layers, creates a file, and deletes a file from the lower layer.
 */
async function tryOverlay(attempt: Attempts, paths: HostPaths): Promise<CommandResult> {
  const folder = join(paths.stateDirectory, 'probe-overlay')
  for (const name of ['lower1', 'lower2', 'upper', 'work', 'merged']) {
    mkdirSync(join(folder, name), { recursive: true, mode: 0o700 })
  }
  writeFileSync(join(folder, 'lower1', 'below'), '')
  const script =
    'mount -t overlay overlay -o lowerdir=lower2:lower1,upperdir=upper,workdir=work merged && ' +
    'echo x >merged/made && rm merged/below && ! test -e merged/below'
  const argv = ['unshare', '--mount', '--', 'sh', '-c', `cd "$1" && ${script}`, 'probe', folder]
  const result = await attempt({ argv })
  rmSync(folder, { recursive: true, force: true })
  return result
}

/**
 * Tests whether WireGuard is available, which encrypted networks need. A missing WireGuard causes
 * no warning, because few clusters use encrypted networks. If a task does need it, the scheduler
 * reports which nodes lack it.
 */
async function tryWireGuard(attempt: Attempts, paths: HostPaths): Promise<boolean> {
  const tools = await attempt({ argv: ['wg', '--version'] })
  if (tools.exitCode !== 0) return false
  const program = await attempt({ argv: ['wireguard-go', '--version'] })
  if (program.exitCode === 0) return true
  const link = `ts${paths.hash}wp`
  const made = await attempt({ argv: ['ip', 'link', 'add', link, 'type', 'wireguard'] })
  if (made.exitCode === 0) await attempt({ argv: ['ip', 'link', 'delete', link] })
  return made.exitCode === 0
}

async function tryNetwork(attempt: Attempts, paths: HostPaths): Promise<readonly string[]> {
  const namespace = `ts-probe-${paths.hash}`
  const warnings: string[] = []
  const made = await attempt({ argv: ['ip', 'netns', 'add', namespace] })
  if (made.exitCode !== 0) {
    return [`network namespaces cannot be created (${firstLine(made.stderr)}): install iproute2`]
  }
  for (const each of networkAttempts(namespace)) {
    const result = await attempt(each)
    if (result.exitCode !== 0) warnings.push(`${each.remedy} (${firstLine(result.stderr)})`)
  }
  await attempt({ argv: ['ip', 'netns', 'delete', namespace] })
  return warnings
}

function networkAttempts(namespace: string): readonly Attempt[] {
  const inside = ['nsenter', `--net=/run/netns/${namespace}`, '--']
  return [
    {
      argv: ['ip', '-n', namespace, 'link', 'add', 'probe0', 'type', 'veth', 'peer', 'probe1'],
      remedy: 'tasks get no outside access: the kernel has no veth links; load the module veth',
    },
    {
      argv: [
        ...['ip', '-n', namespace, 'link', 'add', 'probe2', 'type', 'vxlan', 'id', '1048576'],
        ...['dstport', '4789', 'nolearning', 'proxy'],
      ],
      remedy: 'overlay networks do not work: the kernel has no vxlan; load the module vxlan',
    },
    {
      argv: [...inside, 'nft', '-f', '-'],
      input: NFT_TEXT,
      remedy:
        'ports cannot be published: nftables with nat, numgen and fib does not work; ' +
        'install nftables and load nft_nat, nft_masq, nft_numgen and nft_fib_inet',
    },
    {
      argv: [...inside, 'conntrack', '-C'],
      remedy: 'connection tracking entries of stopped tasks cannot be flushed: install conntrack',
    },
  ]
}

const NFT_TEXT = `
table inet probe {
  map backends { type inet_proto . inet_service : ipv4_addr . inet_service; }
  chain output {
    type nat hook output priority -100;
    fib daddr type local dnat ip to meta l4proto . th dport map @backends
    ip daddr 192.0.2.1 dnat to numgen random mod 2 map { 0 : 192.0.2.2, 1 : 192.0.2.3 }
  }
  chain postrouting { type nat hook postrouting priority srcnat; oifname "probe0" masquerade; }
}
`

/** Returns a function that runs a probe command. A missing program counts as a failed probe. */
function newAttempts(commands: CommandRunner): Attempts {
  return async ({ argv, input = '' }) => {
    try {
      return await commands.run({ kind: 'run', key: 'probe', argv, input, timeoutMs: TIMEOUT_MS })
    } catch (error) {
      const stderr = error instanceof Error ? error.message : 'failed'
      return { exitCode: 127, stdout: '', stderr }
    }
  }
}

function firstLine(text: string): string {
  return text.trim().split('\n')[0] ?? ''
}
