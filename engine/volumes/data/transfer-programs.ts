/**
 * The command lines of the two programs of a transfer, and the pipe between a stream and a program.
 * Each node builds its own command line, so no argument comes from the other node.
 */
import type { Writable } from 'node:stream'
import type { ProgramExit } from '../../runtime/programs.ts'
import { sandboxed } from '../../runtime/sandbox.ts'

/** rsync's exit codes for files that could not be read, and for files that have vanished. */
const PARTIAL = 23
const VANISHED = 24

/**
 * rsync talks to the other side through a remote shell. This one connects it to the input and output
 * of the whole program, which the outer shell has moved to the descriptors 3 and 4.
 */
const REMOTE_SHELL = `sh -c 'exec 5<&0; cat <&5 >&4 & exec cat <&3' sh`
const OUTER_SHELL = 'exec "$@" 3<&0 4>&1 </dev/null >&2'

/**
 * Both sides must agree on the options. The letters after `e.` are the protocol's features that
 * rsync 3.2 has, except for incremental recursion.
 */
export function rsyncSender(folder: string, isFinal: boolean): readonly string[] {
  const options = `-lHogDtpAXrS${isFinal ? 'c' : ''}e.LsfxCIv`
  return sandboxed(
    ['rsync', '--server', '--sender', options, '--numeric-ids', '--inplace', '.', `${folder}/`],
    { live: folder },
  )
}

export function rsyncReceiver(folder: string, isFinal: boolean): readonly string[] {
  const argv = [
    ...['sh', '-c', OUTER_SHELL, 'sh', 'rsync', '-aHAXS', '--numeric-ids', '--delete', '--inplace'],
    // Without this option, rsync 3.2.3 can write wrong data if it has both --sparse and --inplace.
    '--no-whole-file',
    // The labels of SELinux belong to each host. With any such rule, rsync needs its default too.
    ...['--filter=-x security.selinux', '--filter=-x system.*'],
    // A file can change within the second in which it was copied, and keep its size.
    ...(isFinal ? ['--checksum'] : []),
    ...['--no-inc-recursive', '--blocking-io', '--rsh', REMOTE_SHELL, 'source:./', `${folder}/`],
  ]
  return sandboxed(argv, { program: 'rsync', writes: [folder] })
}

/** While a task writes, files vanish and shrink under the sender. The last pass makes up for it. */
export function isRsyncDone({ code, stderr }: ProgramExit, isFinal: boolean): boolean {
  const isOfSender = code === PARTIAL && !/\[(?:receiver|generator)\]/.test(stderr)
  return code === 0 || (!isFinal && (code === VANISHED || isOfSender))
}

/** `root` is that of the snapshots' pool. */
export function btrfsSender(root: string, snapshot: string, parent?: string): readonly string[] {
  const argv = ['btrfs', 'send', ...(parent === undefined ? [] : ['-p', parent]), snapshot]
  return sandboxed(argv, { reads: [root] })
}

/** `--chroot` keeps the stream from writing to the rest of the pool. */
export function btrfsReceiver(top: string, folder: string): readonly string[] {
  return sandboxed(['btrfs', 'receive', '--chroot', folder], { writes: [top] })
}

/** Resolves when the program has taken the data, or has ended. Its exit code tells which. */
export function feed(input: Writable, data: Uint8Array): Promise<void> {
  if (data.length === 0 || !input.writable) return Promise.resolve()
  return new Promise((resolve) => input.write(data, () => resolve()))
}
