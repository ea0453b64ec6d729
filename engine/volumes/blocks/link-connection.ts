/**
 * Notices when the back of a home has lost its connection to the mirror. QEMU finds that out only with
 * its next write, which an idle volume may never make. `../data/home-links.ts` then ends the link.
 */
import { setTimeout as delay } from 'node:timers/promises'
import { messageOf } from '../../../lib/errors.ts'
import type { Programs } from '../../runtime/programs.ts'
import type { StorageDaemon } from './storage-daemon.ts'

const RETRY_MS = 30_000
/** The kernel probes an idle connection after 2 s, and then 6 times with 1 s between them. */
const KEEP_ALIVE = 'setsockopt S, 6, 4, 2; setsockopt S, 6, 5, 1; setsockopt S, 6, 6, 6'
/** The number of the system call ppoll. On other processors, -1 makes the program fail with ENOSYS. */
const PPOLL = { x64: 271, arm64: 73 }[String(process.arch)] ?? -1
/**
 * Borrows the back's only TCP socket with pidfd_getfd(), and sleeps until its other end or the back
 * has gone. A back without such a socket has closed it already.
 */
const AWAIT_END = `($process = syscall 434, $ARGV[0] + 0, 0) >= 0 and opendir D, "/proc/$ARGV[0]/fd" or die "$!\\n";
for (grep /\\d/, readdir D) {
  ($fd = syscall 438, $process, $_ + 0, 0) >= 0 or $! == 9 or die "$!\\n";
  open S, "<&=", $fd and getsockopt S, 6, 1 or next;
  ${KEEP_ALIVE};
  $events = pack "(iss)2", $fd, 0x2000, 0, $process, 1, 0;
  syscall(${PPOLL}, $events, 2, 0, 0, 0) > 0 or die "$!\\n";
  last
}`

export class LinkConnection implements Disposable {
  readonly #abort = new AbortController()
  #hasEnded = false

  /** Calls `warn` if the connection cannot be watched. A write still finds a dead link then. */
  constructor(programs: Programs, back: StorageDaemon, warn: (reason: string) => void) {
    this.#follow(programs, back, warn).catch(() => undefined)
  }

  /** The end is final, because the mirror's server takes no second connection. */
  get hasEnded(): boolean {
    return this.#hasEnded
  }

  [Symbol.dispose](): void {
    this.#abort.abort()
  }

  async #follow(
    programs: Programs,
    back: StorageDaemon,
    warn: (reason: string) => void,
  ): Promise<void> {
    const { signal } = this.#abort
    for (let isFirst = true; back.isRunning; isFirst = false) {
      const { code, stderr } = await programs
        .start(['perl', '-e', AWAIT_END, String(back.findPid())], { signal })
        .then(({ io, ended }) => ended.finally(() => io.destroy()))
        .catch((error: unknown) => ({ code: 1, stderr: messageOf(error) }))
      this.#hasEnded = code === 0
      if (this.#hasEnded || signal.aborted) return
      if (isFirst && back.isRunning) warn(stderr.trim())
      await delay(RETRY_MS, undefined, { signal, ref: false })
    }
  }
}
