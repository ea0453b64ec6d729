/** Finds a container's OOM kills in the kernel's log, which outlasts the container's cgroup. */
import { closeSync, constants, openSync, readSync } from 'node:fs'
import { systemCodeOf } from '../../../lib/system-error.ts'

/** Each read returns one message, and fails if the message does not fit. */
const MESSAGE_BYTES_MAX = 8_192
/** This limit ends the reading if the kernel writes messages faster than they are read. */
const MESSAGES_MAX = 50_000
/** A container chooses the names of its processes, so only the message's own end gives the PID. */
const OOM_KILL = /^[^;]*;oom-kill:.*?,task_memcg=([^,]*),.*,pid=(\d+),uid=\d+$/m

/**
 * Returns the PIDs of the processes that the kernel killed for lack of memory in the container's
 * cgroup. The list is empty if the log cannot be read, as in most containers.
 */
export function listLoggedOomKills(containerId: string, path = '/dev/kmsg'): readonly number[] {
  return readMessages(path).flatMap((message) => {
    const [, cgroup = '', pid] = OOM_KILL.exec(message) ?? []
    return cgroup.includes(containerId) ? [Number(pid)] : []
  })
}

function readMessages(path: string): readonly string[] {
  const messages: string[] = []
  const buffer = Buffer.alloc(MESSAGE_BYTES_MAX)
  let file: number | undefined
  for (let count = 0; count < MESSAGES_MAX; count++) {
    try {
      file ??= openSync(path, constants.O_RDONLY | constants.O_NONBLOCK)
      const length = readSync(file, buffer)
      if (length === 0) break
      messages.push(...buffer.toString('latin1', 0, length).split('\n'))
    } catch (error) {
      // EPIPE means that old messages were overwritten. The end of the log gives EAGAIN.
      if (systemCodeOf(error) !== 'EPIPE') break
    }
  }
  if (file !== undefined) closeSync(file)
  return messages
}
