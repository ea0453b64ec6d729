/**
 * Defines the paths that both the daemon and the keeper (its helper process) use outside the state
 * directory.
 *
 * This file also computes a short hash of the state directory's path. The hash is part of the names
 * of the run directory, network namespaces, interfaces, the nftables table and cgroups. Several
 * daemons with different state directories can therefore share a machine, and each name shows which
 * daemon owns it.
 */
import { mkdirSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { refusal } from '../../lib/errors.ts'

/**
 * The kernel's limit on the length of a unix socket path, without the terminating zero byte. The
 * longest path that must fit is containerd's socket path with `.ttrpc` appended.
 */
const SOCKET_PATH_BYTES_MAX = 107
const LONGEST_SOCKET_NAME = 'containerd.sock.ttrpc'
const HASH_LENGTH = 7

export type HostPaths = {
  /**
   * A seven-character alphanumeric hash of the state directory's path, with symlinks resolved.
   * Resource names contain the hash, so that several daemons can share a machine.
   */
  readonly hash: string
  /** The state directory's path, with symlinks resolved. */
  readonly stateDirectory: string
  /**
   * The folder for sockets, pipes and locks. The daemon's helper process (the keeper) also saves
   * its state there, to recover after a restart. If the folder is under /run, it does not survive a
   * reboot.
   */
  readonly runDirectory: string
  readonly keeperSocket: string
  /** The file that the running keeper has locked with `flock`. */
  readonly keeperLock: string
  readonly keeperLog: string
  /** The socket that containers can mount to reach the daemon's API. */
  readonly apiRelay: string
  /** The socket on which the daemon talks to the process that probes the WireGuard tunnels. */
  readonly probeSocket: string
  /** The folder for the files of the tasks' name server. */
  readonly namesDirectory: string
  /** The folder for the replies of plugins. It outlives a reboot. */
  readonly replyDirectory: string
  readonly containerdSocket: string
  readonly containerdRoot: string
  readonly runtimeRoot: string
  /** The log folder, with one subfolder per task. */
  readonly logDirectory: string
  /** The folder for the tasks' output pipes (FIFOs), with one subfolder per task. */
  readonly pipeDirectory: string
  /** The folder for tasks that run as plain processes. It has a subfolder for each task. */
  readonly processDirectory: string
  /** The folder for HAProxy's configuration, certificates and sockets. */
  readonly routerDirectory: string
  /** HAProxy's own messages. */
  readonly routerLog: string
  /** The requests that the router has served, if the swarm has turned the access log on. */
  readonly accessLog: string
  /** The folder for keepalived's configuration, and its messages. */
  readonly floatingDirectory: string
  readonly floatingLog: string
}

/**
 * Returns the host paths for this state directory. Creates the state and run directories,
 * accessible only to their owner. Only tests pass `runDirectory`. Throws SwarmError
 * `invalid-argument` if the run directory's path is too long for unix sockets.
 */
export function openHostPaths(stateDirectory: string, runDirectory?: string): HostPaths {
  mkdirSync(stateDirectory, { recursive: true, mode: 0o700 })
  const state = realpathSync(stateDirectory)
  const hash = newHostHash(state)
  const run = runDirectory ?? defaultRunDirectory(state, hash)
  if (Buffer.byteLength(join(run, LONGEST_SOCKET_NAME)) > SOCKET_PATH_BYTES_MAX) {
    throw refusal(
      `the path "${run}" is too long for sockets; set XDG_RUNTIME_DIR or a shorter state directory`,
    )
  }
  // The parent of the run directory is accessible to all users, because it also holds the API
  // socket, which non-root users may be allowed to use.
  mkdirSync(dirname(run), { recursive: true, mode: 0o755 })
  mkdirSync(run, { recursive: true, mode: 0o700 })
  return {
    hash,
    stateDirectory: state,
    runDirectory: run,
    keeperSocket: join(run, 'keeper.sock'),
    keeperLock: join(run, 'keeper.lock'),
    keeperLog: join(state, 'keeper.log'),
    apiRelay: join(run, 'api.sock'),
    probeSocket: join(run, 'probe.sock'),
    namesDirectory: join(run, 'names'),
    replyDirectory: join(state, 'plugin-replies'),
    containerdSocket: join(run, 'containerd.sock'),
    containerdRoot: join(state, 'containerd'),
    runtimeRoot: join(run, 'runc'),
    logDirectory: join(state, 'logs'),
    pipeDirectory: join(run, 'pipes'),
    processDirectory: join(run, 'processes'),
    routerDirectory: join(run, 'router'),
    routerLog: join(state, 'router.log'),
    accessLog: join(state, 'access.log'),
    floatingDirectory: join(run, 'floating'),
    floatingLog: join(state, 'floating.log'),
  }
}

/**
 * Returns a short hash of the state directory's real path (32-bit FNV-1a). The hash only has to
 * prevent accidental collisions, not attacks. No checksum library is used, because its lookup
 * tables would take noticeable memory.
 */
function newHostHash(realPath: string): string {
  let hash = 0x811c9dc5
  for (const byte of Buffer.from(realPath)) hash = Math.imul(hash ^ byte, 0x01000193) >>> 0
  return hash.toString(36).padStart(HASH_LENGTH, '0')
}

function defaultRunDirectory(state: string, hash: string): string {
  if (process.getuid?.() === 0) return join('/run/tsswarm', hash)
  const { XDG_RUNTIME_DIR: own } = process.env
  return own === undefined || own === '' ? join(state, 'run') : join(own, 'tsswarm', hash)
}
