/** Chooses the published ports of a spec that returns automatically. `kept-guards.ts` asks for them. */
import type { Task } from '../../../proto/gen/objects.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import type { ServiceSpec } from '../../../proto/gen/specs.ts'
import type { PortConfig } from '../../../proto/gen/types.ts'
import { nameOfSpec } from '../../../proto/object-name.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { isWithinLimit, nameOfPort } from '../../../rules/routes/entrances.ts'
import { nameKey, slotKey } from '../../store/schema.ts'
import type { View } from '../../store/view.ts'
import { getState } from '../task.ts'

type Ports = readonly PortConfig[]

/**
 * Returns the ports of `spec` that the `present` specs have closed or limited, and those that it gets
 * if anything of it stays closed. `older` are all specs that return, and `routes` its closed routes.
 */
export function keepPortsClosed(
  view: View,
  { present, older }: Readonly<Record<'present' | 'older', readonly ServiceSpec[]>>,
  spec: ServiceSpec,
  routes: readonly Route[],
): { readonly closed: Ports; readonly open: Ports; readonly names: readonly string[] } {
  const own = listOwn(spec)
  const next = listOwn(present.find((each) => nameOfSpec(each) === nameOfSpec(spec)))
  // A new number may be the failure. The old one returns only if it has never closed.
  const unused = next.filter(
    (port) =>
      port.publishMode === 'host' &&
      !own.some((each) => isSameNumber(each, port)) &&
      own.some((each) => isSameTarget(each, port) && isStillHeld(view, spec, each, port)),
  )
  const isOpen = (port: PortConfig): boolean =>
    [
      ...(port.publishedPort === 0 ? next : present.flatMap(listOwn)).filter((each) =>
        isSameNumber(each, port),
      ),
      ...unused.filter((each) => isSameTarget(each, port) && isStillHeld(view, spec, port, each)),
    ].some((each) => isWithinLimit(port, each))
  const [kept, closed] = [own.filter(isOpen), own.filter((port) => !isOpen(port))]
  const ofOthers = older.filter((each) => each !== spec).flatMap(listOwn)
  const taken = [...kept, ...ofOthers.filter(({ publishedPort }) => publishedPort > 0)]
  const added = next
    .filter((port) => !unused.includes(port) && !taken.some((each) => isSameNumber(each, port)))
    .flatMap((port) => findHeir(port, closed, routes) ?? [])
  const names = closed.map((port) => {
    const limited = added.find((each) => isSameNumber(each, port))
    const where = limited ? ' beyond its new limit' : ''
    return `${nameOfPort(port)} of ${nameOfSpec(spec)}${where}`
  })
  return { closed, open: [...kept, ...added], names }
}

/**
 * Returns a new port as it takes the place of something closed. The older program must show no other
 * of its ports than before, and to no other clients.
 */
function findHeir(
  port: PortConfig,
  closed: Ports,
  routes: readonly Route[],
): PortConfig | undefined {
  const old =
    closed.find((each) => each.publishedPort > 0 && isSameNumber(each, port)) ??
    closed.find((each) => isSameTarget(each, port))
  if (old === undefined) {
    const isRouted = routes.some((route) => [0, port.targetPort].includes(route.port))
    return isRouted && port.protocol === 'tcp' ? port : undefined
  }
  const { targetPort, address, interface: device, isPrivate } = old
  if (isWithinLimit(port, old)) return { ...port, targetPort }
  const limited = { ...port, targetPort, address, interface: device, isPrivate }
  return isWithinLimit(old, port) ? limited : undefined
}

/** Returns whether tasks run with the `old` port, and none has stopped for one with the `next`. */
function isStillHeld(view: View, spec: ServiceSpec, old: PortConfig, next: PortConfig): boolean {
  const [service] = view.services.by('name', nameKey(nameOfSpec(spec)))
  const listWith = (port: PortConfig): readonly Task[] =>
    [...view.tasks.by('service', service?.id ?? '')].filter(({ endpoint }) =>
      endpoint?.ports.some((each) => each.publishMode === 'host' && isSameNumber(each, port)),
    )
  const holders = listWith(old).filter(
    (task) => getState(task) === 'running' && isWanted(task.desiredState),
  )
  const slots = new Set(holders.map(slotKey))
  return slots.size > 0 && listWith(next).every((task) => slots.has(slotKey(task)))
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
