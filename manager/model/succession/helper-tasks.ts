/**
 * Recognises the one-shot scripts that projects run beside MongoDB, for example to fix the owner of
 * its files or to initiate its replica set. They wait for the server or it waits for them, so the
 * rule of one writer (`volumes/writers.ts`) would block both.
 *
 * A spec cannot prove what a script does. The exception is safe because MongoDB locks its files in
 * the kernel, so that a second server on the same host refuses to start. PostgreSQL and Redis have
 * no such lock, and get no exception.
 */
import type { SwarmVolume } from '../../../proto/gen/volumes.ts'
import type { Mounter } from '../../../rules/volume-mounts.ts'

const LOCKED = 'holds the files of MongoDB'
const SHELL = /(?:^|\/)(?:ba|da|a)?sh$/
/** The entry point of an image starts its server too. */
const SERVER = /\bmongod\b|entrypoint/i

/** Returns whether one of the tasks is such a helper. `limit` comes from `findWriterLimit`. */
export function isHelperPair(
  volume: SwarmVolume | undefined,
  limit: string,
  left: Mounter,
  right: Mounter,
): boolean {
  if (limit !== LOCKED || left.serviceId === right.serviceId) return false
  // The lock holds only on one host, and the users of a volume all run at its home.
  const isUser = (task: Mounter): boolean =>
    volume?.users.some(({ serviceId }) => serviceId === task.serviceId) === true
  return (isHelper(left) || isHelper(right)) && isUser(left) && isUser(right)
}

function isHelper({ spec }: Mounter): boolean {
  const { command = [], args = [] } = spec?.container ?? {}
  const [program = '', flags = '', ...script] = [...command, ...args]
  return (
    (spec?.restart?.condition ?? 'any') !== 'any' &&
    command.length > 0 &&
    SHELL.test(program) &&
    /^-[a-z]+$/.test(flags) &&
    flags.includes('c') &&
    !script.some((word) => SERVER.test(word))
  )
}
