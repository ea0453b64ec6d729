/**
 * Installs a wrapper script that containerd's shim runs instead of runc. The script makes new
 * containers write their output directly to the named pipes that the log collector reads
 * (docs/contributing/containers.md). Without it, the shim would copy all output in small blocks,
 * slowing down containers that log heavily.
 */
import { chmodSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readText } from '../../lib/io/read-text.ts'
import { quote } from '../../lib/shell/quote.ts'
import { isNoSpace } from '../io/disk-space.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'
import type { HostPaths } from '../keeper/host-paths.ts'

/**
 * The runc wrapper script. For `runc create`, it redirects stdout and stderr to the task's pipes.
 * The task id is that command's last argument.
 *
 * The pipes are opened read-write, so they always have a reader: the container itself. Otherwise a
 * write would raise SIGPIPE whenever both the daemon and the keeper (its helper process) were down.
 */
const PROGRAM = `#!/bin/sh
case " $* " in
*' create --bundle '*)
  for task; do :; done
  pipes=$PIPES/$task
  if [ -p "$pipes/stdout" ] && [ -p "$pipes/stderr" ]; then
    exec 1<>"$pipes/stdout" 2<>"$pipes/stderr"
  fi
  ;;
esac
exec runc "$@"
`

/**
 * Installs the script that containerd's shim runs instead of runc, and returns its path. Returns
 * undefined if the state directory is mounted `noexec`, runc is missing, or the script cannot be
 * written. An unchanged script is kept, so it works on a full disk too.
 */
export async function installRuncProgram(
  paths: HostPaths,
  keeper: Pick<KeeperClient, 'run'>,
): Promise<string | undefined> {
  // Put the runc wrapper script in the state directory, because Debian mounts /run with `noexec`.
  const path = join(paths.stateDirectory, 'runc')
  const program = PROGRAM.replace('$PIPES', () => quote(paths.pipeDirectory))
  if (readText(path) !== program && !write(path, program)) return undefined
  const answer = await keeper.run([path, '--version']).catch(() => undefined)
  return answer?.exitCode === 0 ? path : undefined
}

/**
 * Writes the runc wrapper script, which containerd's shim runs in place of runc. Returns false if
 * the disk is full.
 */
function write(path: string, program: string): boolean {
  try {
    writeFileSync(`${path}.new`, program)
    chmodSync(`${path}.new`, 0o700)
    // containerd may run the script at any moment, so the file is replaced atomically.
    renameSync(`${path}.new`, path)
    return true
  } catch (error) {
    if (!isNoSpace(error)) throw error
    rmSync(`${path}.new`, { force: true })
    return false
  }
}
