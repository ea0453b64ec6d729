/**
 * Defines the label that opens a database's published ports to the internet (docs/networking.md).
 * It is a label, so that Docker's clients can set it too.
 */
import { refusal } from '../../lib/errors.ts'
import { PORT_MAX } from '../../lib/port.ts'

/** The value lists ports of the container, such as `5432,6432`, or is `none`. */
export const PUBLIC_PORTS_LABEL = 'tsswarm.public-ports'
export const NO_PUBLIC_PORTS = 'none'

const PORTS_MAX = 100

type Labels = ReadonlyMap<string, string> | undefined

/** Returns the ports that the label names, or undefined without it. An invalid one opens nothing. */
export function findPublicPorts(labels: Labels): readonly number[] | undefined {
  const text = labels?.get(PUBLIC_PORTS_LABEL)
  return text === undefined ? undefined : (parse(text) ?? [])
}

export function checkPublicPorts(labels: Labels): void {
  const text = labels?.get(PUBLIC_PORTS_LABEL)
  if (text === undefined || parse(text) !== undefined) return
  throw refusal(
    `label ${PUBLIC_PORTS_LABEL}: invalid value ${JSON.stringify(text.slice(0, 100))}: list at most ${PORTS_MAX} ports of the container, such as 5432,6432, or write ${NO_PUBLIC_PORTS}`,
  )
}

export function formatPublicPorts(ports: readonly (number | string)[]): string {
  return [...new Set(ports)].join(',') || NO_PUBLIC_PORTS
}

function parse(text: string): readonly number[] | undefined {
  if (text === NO_PUBLIC_PORTS) return []
  const parts = text.split(',', PORTS_MAX + 1)
  const isPort = (part: string): boolean => /^[1-9]\d{0,4}$/.test(part) && Number(part) <= PORT_MAX
  return parts.length <= PORTS_MAX && parts.every(isPort) ? parts.map(Number) : undefined
}
