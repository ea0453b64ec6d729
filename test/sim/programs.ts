/**
 * Simulates what the program in a container does with ports. A task's variables describe
 * its program. The runtime can tell nothing about a task without them.
 */
import { type Look, NOTHING_OBSERVED, type Observation } from '../../engine/runtime/observation.ts'
import type { Task } from '../../proto/gen/objects.ts'

/** Each time counts from the container's start, and is infinite for "never". */
export type Program = {
  readonly listensMs: number
  readonly exitsMs: number
}

const VARIABLE = 'PROGRAM='
const PORT = 3_000

export function formatProgram({ listensMs, exitsMs }: Program): string {
  return `${VARIABLE}${listensMs} ${exitsMs}`
}

export function findProgram({ spec }: Task): Program | undefined {
  const text = spec?.container?.env.find((each) => each.startsWith(VARIABLE))
  if (text === undefined) return undefined
  const [listensMs = 0, exitsMs = 0] = text.slice(VARIABLE.length).split(' ').map(Number)
  return { listensMs, exitsMs }
}

export function observeProgram({ task, untried }: Look, ageMs: number): Observation {
  const program = findProgram(task)
  if (program === undefined) return NOTHING_OBSERVED
  const ports = ageMs >= program.listensMs ? [PORT] : []
  const answered = untried.filter((port) => ports.includes(port))
  const trial = { answered, listeners: ports.map((port) => `0.0.0.0:${port}`) }
  return { ports, localPorts: [], ...(untried.length > 0 && { trial }) }
}
