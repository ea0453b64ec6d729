/**
 * Starts the keeper, the daemon's helper process. It runs in its own Unix session, so that it
 * outlives the daemon. A supervisor, written in shell to save memory, restarts the keeper after a
 * crash. The supervisor stops if the keeper exits normally (status 0), or if another keeper has
 * locked the state directory (status 75). The kernel releases that lock when its owner dies.
 *
 * Forking blocks the daemon while the kernel copies its page tables. The daemon therefore starts
 * the keeper early, while the daemon's memory use is still low. The daemon starts another keeper
 * only if both the keeper and the supervisor have died.
 */
import { spawn } from 'node:child_process'
import { closeSync, openSync, readFileSync, statSync } from 'node:fs'
import { extname } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { HostPaths } from './host-paths.ts'

/**
 * The exit status of the keeper (the daemon's helper process) if another keeper has locked the
 * state directory. After this status, neither systemd nor the supervisor script restarts the
 * keeper.
 */
export const LOCKED_STATUS = 75

/**
 * The shell script that supervises the keeper, the helper process that collects container output.
 * The script restarts a crash-looping keeper at most once a second.
 *
 * `flock -F` locks the state directory and execs the keeper. The keeper's children do not inherit
 * the lock. If flock is not installed, a second keeper exits on finding the socket in use.
 *
 * A keeper crash loses output that was read but not yet saved. To save output quickly, the keeper's
 * main thread gets real-time priority if it runs as root. A nice value is not enough, because it
 * has no effect across Unix sessions or cgroups (`docs/contributing/keeper.md`).
 */
export const SUPERVISOR: string = `
ulimit -n "$(ulimit -Hn)" 2>/dev/null
lock=$1
shift
if chrt --reset-on-fork --rr 1 true 2>/dev/null; then
  set -- chrt --reset-on-fork --rr 1 "$@"
elif chrt --reset-on-fork --other 0 nice -n -10 true 2>/dev/null; then
  set -- chrt --reset-on-fork --other 0 nice -n -10 "$@"
fi
failures=0
while :; do
  began=$(date +%s)
  if command -v flock >/dev/null; then
    flock --nonblock --conflict-exit-code ${LOCKED_STATUS} --no-fork "$lock" "$@"
  else
    "$@"
  fi
  status=$?
  if [ $status -eq 0 ] || [ $status -eq ${LOCKED_STATUS} ]; then exit $status; fi
  if [ $(($(date +%s) - began)) -gt 1 ]; then failures=0; else failures=$((failures + 1)); fi
  if [ $failures -gt 3 ]; then sleep 1; else sleep 0.05; fi
done
`

/**
 * Node.js flags that reduce the memory use of the keeper (the daemon's helper process). The heap is
 * small, so that garbage is collected early. V8 gets one helper thread instead of four. `watchIdleMemory`
 * needs `--expose-gc`.
 */
const NODE_FLAGS = [
  '--max-semi-space-size=1',
  '--max-old-space-size=96',
  '--v8-pool-size=1',
  '--expose-gc',
]

/**
 * Node.js flags that turn off the JIT compiler and the startup snapshot. The flags save memory, but
 * log collection uses more CPU (`docs/contributing/keeper.md`). Only release builds use the flags,
 * because running TypeScript directly needs the JIT compiler.
 */
const STRIPPED_FLAGS = ['--jitless', '--no-node-snapshot']

/** To save memory, these variables limit the keeper to one `malloc` arena and two libuv threads. */
export const KEEPER_ENVIRONMENT: Readonly<Record<string, string>> = {
  MALLOC_ARENA_MAX: '1',
  UV_THREADPOOL_SIZE: '2',
}

/**
 * Returns the command line that starts the keeper. The supervising shell script and systemd
 * (`unit/main.ts`) use it.
 */
export function keeperCommand(paths: HostPaths): readonly string[] {
  // The keeper's `main` file is next to this one and has the same extension: `.ts` in a checkout,
  // `.js` in a release.
  const here = fileURLToPath(import.meta.url)
  const ending = extname(here)
  return [
    process.execPath,
    ...NODE_FLAGS,
    ...(ending === '.ts' ? [] : STRIPPED_FLAGS),
    fileURLToPath(new URL(`./main${ending}`, import.meta.url)),
    '--state-dir',
    paths.stateDirectory,
    '--run-dir',
    paths.runDirectory,
  ]
}

/**
 * Returns the PID of the keeper that has locked the state directory. A keeper has the lock from its
 * first moment, long before it responds.
 */
export function findKeeperPid(paths: HostPaths): number | undefined {
  try {
    const { dev, ino } = statSync(paths.keeperLock, { bigint: true })
    const major = (dev >> 8n) & 0xfffn
    const minor = (dev & 0xffn) | ((dev >> 12n) & 0xfff00n)
    const device = [major, minor].map((part) => part.toString(16).padStart(2, '0')).join(':')
    const line = new RegExp(`^\\d+: FLOCK +ADVISORY +WRITE +(\\d+) ${device}:${ino} `, 'm')
    const pid = line.exec(readFileSync('/proc/locks', 'utf8'))?.[1]
    return pid === undefined ? undefined : Number(pid)
  } catch {
    // No keeper has created the lock file yet, or this system has no /proc.
    return undefined
  }
}

/** Starts a keeper for the node, unless one is running. Does not wait until the keeper is ready. */
export function launchKeeper(paths: HostPaths): void {
  const log = openSync(paths.keeperLog, 'a', 0o600)
  const child = spawn(
    '/bin/sh',
    [
      '-c',
      SUPERVISOR,
      `tsswarm-keeper-${paths.hash}`,
      paths.keeperLock,
      ...keeperCommand(paths),
      '--supervised',
    ],
    {
      // The keeper runs in `/`, so that it does not prevent unmounting the daemon's working
      // directory.
      cwd: '/',
      detached: true,
      stdio: ['ignore', log, log],
      env: { ...process.env, ...KEEPER_ENVIRONMENT },
    },
  )
  closeSync(log)
  child.on('error', () => undefined)
  child.unref()
}
