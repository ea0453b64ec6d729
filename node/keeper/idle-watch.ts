/**
 * IdleWatch decides when the keeper (the daemon's helper process) can shut down.
 *
 * If the state directory was deleted, the keeper exits once the daemon has disconnected. If tasks
 * are still running, it first waits until no daemon has been connected for a minute.
 *
 * Otherwise, a keeper that a daemon launched exits if all of these are true:
 * - No task is running. A container in an external containerd counts as running while its output
 *   pipes exist.
 * - No daemon has been connected for a minute.
 * - No exit code is waiting to be read.
 * - No published port is open.
 */
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { HostPaths } from './host-paths.ts'

const CHECK_INTERVAL_MS = 5_000
/**
 * How long the keeper waits without a connected daemon before it may exit. This is longer than a
 * daemon restart or upgrade usually takes.
 */
const IDLE_MS = 60_000

/**
 * Why the keeper (this helper process) exits. `abandoned` means that the node's state directory is
 * gone. The keeper then deletes its run files too. `orphaned` means the same, but tasks are still
 * running. The keeper leaves them and its run files in place, in case the directory comes back.
 */
export type ExitReason = 'idle' | 'abandoned' | 'orphaned'

export type IdleWatchOptions = {
  readonly paths: HostPaths
  /**
   * Whether systemd runs this keeper. Such a keeper stays while the host is idle, because its
   * daemon may need minutes to start on a slow host.
   */
  readonly isUnit: boolean
  readonly isConnected: () => boolean
  /** Returns whether any task is running as a process without a container. */
  readonly hasProcess: () => boolean
  readonly hasPort: () => boolean
  /** Returns whether this keeper manages its own containerd rather than using an external one. */
  readonly hasContainerd: () => boolean
  /** Called once, when the keeper is no longer needed. */
  readonly onUseless: (why: ExitReason) => void
}

export class IdleWatch {
  readonly #options: IdleWatchOptions
  readonly #stateInode: number | undefined
  #connectedMs: number
  #timer: NodeJS.Timeout | undefined

  constructor(options: IdleWatchOptions) {
    this.#options = options
    this.#stateInode = findInode(options.paths.stateDirectory)
    this.#connectedMs = performance.now()
  }

  start(): void {
    this.#timer = setInterval(() => {
      const why = this.check(performance.now())
      if (why === undefined) return
      this.end()
      this.#options.onUseless(why)
    }, CHECK_INTERVAL_MS)
  }

  end(): void {
    clearInterval(this.#timer)
  }

  /**
   * Returns why the keeper is no longer needed, or undefined if it still is. `nowMs` is monotonic
   * time.
   */
  check(nowMs: number): ExitReason | undefined {
    const { paths, isUnit, isConnected, hasProcess, hasPort, hasContainerd } = this.#options
    if (isConnected()) this.#connectedMs = nowMs
    const bundles = listBundles(paths)
    const hasForeignPipe = !hasContainerd() && listNames(paths.pipeDirectory).length > 0
    const inode = findInode(paths.stateDirectory)
    // If the state directory's inode has changed, the directory was recreated for a new node. The
    // new node starts its own keeper, so this keeper is no longer needed.
    const isReplaced = inode !== undefined && inode !== this.#stateInode
    const isGone = isReplaced || (inode === undefined && !isConnected())
    const isIdle = nowMs - this.#connectedMs >= IDLE_MS
    if (hasProcess() || hasForeignPipe || bundles.some(isRunning))
      return isGone && isIdle ? 'orphaned' : undefined
    if (isGone) return 'abandoned'
    return isIdle && !isUnit && bundles.length === 0 && !hasPort() ? 'idle' : undefined
  }
}

/**
 * Returns the OCI bundle directories, of which containerd keeps one per container. An exited
 * container's directory remains until the tsswarm daemon has read the exit code.
 */
function listBundles({ runDirectory }: HostPaths): readonly string[] {
  const root = join(runDirectory, 'containerd', 'io.containerd.runtime.v2.task')
  return listNames(root).flatMap((namespace) =>
    listNames(join(root, namespace)).map((id) => join(root, namespace, id)),
  )
}

/**
 * Whether the container is running. One that is still starting and has no process yet counts as
 * running.
 */
function isRunning(bundle: string): boolean {
  try {
    return existsSync(`/proc/${readFileSync(join(bundle, 'init.pid'), 'utf8').trim()}`)
  } catch {
    return existsSync(bundle)
  }
}

function listNames(directory: string): readonly string[] {
  try {
    return readdirSync(directory)
  } catch {
    return []
  }
}

function findInode(path: string): number | undefined {
  return statSync(path, { throwIfNoEntry: false })?.ino
}
