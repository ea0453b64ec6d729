/**
 * Finds and kills all processes of a simulated host: the daemon, the daemon's helper process (the
 * keeper), containerd, shims and containers. A process belongs to the host if it was told to work
 * in the host's state directory or run directory, or descends from such a process. A shell or a
 * pager that only mentions such a directory does not.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { readText } from '../../lib/io/read-text.ts'
import { sleepSync } from '../../lib/io/sleep-sync.ts'

type Process = { readonly pid: number; readonly parent: number; readonly args: readonly string[] }

/** The flags that name a folder to the daemon, keeper, containerd, a shim, runc, dockerd, HAProxy and QEMU. */
const FOLDER_FLAGS = [
  '--state-dir',
  '--config',
  '-address',
  '--root',
  '--data-root',
  '-S',
  '--pidfile',
]

/** Returns the PIDs of all processes that work in one of the folders, and of their descendants. */
export function findProcesses(folders: readonly string[]): readonly number[] {
  const all = listProcesses()
  const found = new Set(
    all.filter(({ args }) => folders.some((folder) => worksIn(args, folder))).map(({ pid }) => pid),
  )
  found.delete(process.pid)
  for (let before = -1; before !== found.size;) {
    before = found.size
    for (const { pid, parent } of all) if (found.has(parent)) found.add(pid)
  }
  return [...found]
}

/**
 * Sends SIGKILL to all processes of the simulated hosts that use these folders. It repeats until
 * none are left, up to 50 times.
 */
export function killAll(folders: readonly string[]): void {
  for (let round = 0; round < 50; round++) {
    const pids = findProcesses(folders)
    if (pids.length === 0) return
    // List all processes before killing any. A container's processes are found through their
    // parent, the shim, so killing the shim first would hide them.
    for (const pid of pids) kill(pid)
    sleepSync(50)
  }
}

export function kill(pid: number, signal: NodeJS.Signals = 'SIGKILL'): void {
  // A stopped daemon has the PID 0. A signal to that PID would go to our own process group.
  if (pid === 0) return
  try {
    process.kill(pid, signal)
  } catch {
    // The process has already exited.
  }
}

export function isAlive(pid: number): boolean {
  if (pid === 0) return false
  if (!existsSync(`/proc/${pid}`)) return process.platform !== 'linux' && isKillable(pid)
  // The state is that of the first thread. Locks and ports stay taken until the last one has ended.
  const status = readText(`/proc/${pid}/status`)
  return status !== '' && !/^State:\s+[ZX].*^Threads:\s+[01]$/ms.test(status)
}

/** Unmounts all file systems under these folders, deepest first. */
export function unmountBelow(folders: readonly string[]): void {
  const targets = readText('/proc/self/mounts')
    .split('\n')
    .map((line) => (line.split(' ')[1] ?? '').replaceAll('\\040', ' '))
    .filter((target) =>
      folders.some((folder) => target === folder || target.startsWith(`${folder}/`)),
    )
    .sort((a, b) => b.length - a.length)
  for (const target of targets) run('umount', '--no-canonicalize', '--lazy', target)
}

/**
 * Removes the cgroups of one simulated host from every cgroup hierarchy. `hash` identifies the
 * simulated host.
 */
export function removeCgroups(hash: string): void {
  const roots = ['/sys/fs/cgroup', ...listFolders('/sys/fs/cgroup')]
  const names = [hash, `keeper-${hash}`, `containerd-${hash}`]
  for (const root of roots) {
    for (const name of names) removeFolders(`${root}/tsswarm/${name}`)
    // All simulated hosts on this machine share this parent cgroup. Removing it succeeds only after
    // the last simulated host's cgroups are gone.
    removeIfEmpty(`${root}/tsswarm`)
  }
  removeDaemonsCgroup()
}

/** All daemons share this cgroup. The kernel frees its real-time budget late, unless it is reset. */
function removeDaemonsCgroup(): void {
  const folder = '/sys/fs/cgroup/cpu/tsswarmd'
  if (readText(`${folder}/cgroup.procs`) !== '') return
  try {
    writeFileSync(`${folder}/cpu.rt_runtime_us`, '0')
  } catch {
    // The cgroup does not exist, or this kernel has no such budgets.
  }
  removeIfEmpty(folder)
}

/** Removes the network namespaces of all tasks on the simulated host that `hash` identifies. */
export function removeTaskNetns(hash: string): void {
  const names = existsSync('/run/netns') ? readdirSync('/run/netns') : []
  for (const name of names) if (name.startsWith(`ts-${hash}`)) run('ip', 'netns', 'delete', name)
}

export function removeFolder(path: string): void {
  rmSync(path, { recursive: true, force: true })
}

function removeFolders(path: string): void {
  for (const folder of listFolders(path)) removeFolders(folder)
  removeIfEmpty(path)
}

function removeIfEmpty(path: string): void {
  try {
    rmdirSync(path)
  } catch {
    // The folder is still in use, or it does not exist.
  }
}

function listFolders(path: string): readonly string[] {
  if (!existsSync(path)) return []
  return readdirSync(path, { withFileTypes: true })
    .filter((entry) => entry.isDirectory())
    .map((entry) => `${path}/${entry.name}`)
}

function listProcesses(): readonly Process[] {
  if (!existsSync('/proc/self/stat')) return []
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((name) => {
      const stat = readText(`/proc/${name}/stat`)
      // /proc/PID/stat has the format `pid (name) state parent …`. The name may contain any
      // character, so only the fields after its closing parenthesis are parsed.
      const parent = Number(stat.slice(stat.lastIndexOf(')') + 2).split(' ')[1] ?? 0)
      const args = readText(`/proc/${name}/cmdline`).split('\0')
      return { pid: Number(name), parent, args }
    })
}

function worksIn(args: readonly string[], folder: string): boolean {
  return args.some(
    (arg, at) => FOLDER_FLAGS.includes(args[at - 1] ?? '') && `${arg}/`.startsWith(`${folder}/`),
  )
}

function isKillable(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch {
    return false
  }
}

function run(command: string, ...args: readonly string[]): void {
  try {
    execFileSync(command, args, { stdio: 'ignore' })
  } catch {
    // Errors are ignored, because a cleanup command also fails if there is nothing left to remove.
  }
}
