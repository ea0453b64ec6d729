/** Chooses the published ports of a spec that returns automatically. `kept-guards.ts` asks for them. */
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { isWithinLimit, nameOfPort } from '../../../rules/routes/entrances.ts'
import { nameKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'

type Ports = readonly PortConfig[]

/**
 * Returns the ports of `spec` that the `present` specs have closed or limited, and those that it gets
 * if anything of it stays closed. `older` are all specs that return.
 */
export function keepPortsClosed(
  view: View,
  present: readonly ServiceSpec[],
  older: readonly ServiceSpec[],
  spec: ServiceSpec,
): { readonly closed: Ports; readonly open: Ports; readonly names: readonly string[] } {
  const own = listOwn(spec)
  const next = listOwn(present.find((each) => nameOfSpec(each) === nameOfSpec(spec)))
  // A new number that no task could open has never replaced the old one, and may be the failure.
  const known = [...own, ...listOpened(view, spec)]
  const doubtful = next.filter(
    (port) => port.publishMode === 'host' && !known.some((each) => isSameNumber(each, port)),
  )
  const isOpen = (port: PortConfig): boolean =>
    [
      ...(port.publishedPort === 0 ? next : present.flatMap(listOwn)).filter((each) =>
        isSameNumber(each, port),
      ),
      ...doubtful.filter((each) => isSameTarget(each, port)),
    ].some((each) => isWithinLimit(port, each))
  const [kept, closed] = [own.filter(isOpen), own.filter((port) => !isOpen(port))]
  const ofOthers = older.filter((each) => each !== spec).flatMap(listOwn)
  const taken = [...kept, ...ofOthers.filter(({ publishedPort }) => publishedPort > 0)]
  const added = next.filter(
    (port) => !doubtful.includes(port) && !taken.some((each) => isSameNumber(each, port)),
  )
  const names = closed.map((port) => {
    const limited = added.find((each) => isSameNumber(each, port))
    const where = limited ? ' beyond its new limit' : ''
    return `${nameOfPort(port)} of ${nameOfSpec(spec)}${where}`
  })
  return { closed, open: [...kept, ...added], names }
}

/** Returns the ports with which a task of the service has started. */
function listOpened(view: View, spec: ServiceSpec): Ports {
  const [service] = view.services.by('name', nameKey(nameOfSpec(spec)))
  return [...view.tasks.by('service', service?.id ?? '')]
    .filter(({ runningClusterMs, status }) => runningClusterMs > 0 || status?.hostPorts[0])
    .flatMap(({ endpoint }) => endpoint?.ports ?? [])
}

function listOwn(spec: ServiceSpec | undefined): Ports {
  return spec?.endpoint?.ports ?? []
}

/** A port without a number of its own is known by its target. */
function isSameNumber(left: PortConfig, right: PortConfig): boolean {
  return (
    left.publishedPort === right.publishedPort &&
    (left.publishedPort > 0 ? left.protocol === right.protocol : isSameTarget(left, right))
  )
}

function isSameTarget(left: PortConfig, right: PortConfig): boolean {
  return left.protocol === right.protocol && left.targetPort === right.targetPort
}
