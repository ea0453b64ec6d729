/**
 * Converts the spec of a Docker service for tsswarm, and describes what will be different. It does
 * not know which fields tsswarm refuses: `survey.ts` asks the target about those.
 */
import { CONTAINER, NETWORKS } from '../../lib/docker/spec-paths.ts'
import {
  at,
  type Json,
  listAt,
  numberAt,
  objectAt,
  setAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { describeDoubt } from '../stack/traefik-doubts.ts'
import { isForTraefik, markForRoutes } from '../stack/traefik-flag.ts'
import { blocker, type Finding, note, warning } from './finding.ts'
import { translateConstraint } from './nodes.ts'
import { isGlobal, withConstraints } from './record.ts'
import type { Situation } from './situation.ts'
import { findReturnObstacle, listAttachments, type OldService } from './stacks.ts'
import {
  CONSTRAINTS,
  findNamed,
  hasEnded,
  idOf,
  listMounts,
  MOUNTS,
  nameOf,
  nameOfNode,
  REPLICAS,
  type Source,
  unique,
} from './swarms.ts'

export const DRIVER: readonly string[] = ['VolumeOptions', 'DriverConfig']

/** Returns the spec for tsswarm. It names networks, secrets and configs without their IDs. */
export function translateService(service: OldService, situation: Situation): Json {
  const { source, pairs, options } = situation
  const constraints = textsAt(service.spec, ...CONSTRAINTS)
  let spec = withConstraints(
    setAt(service.spec, ['Networks'], undefined),
    constraints.map((text) => translateConstraint(text, pairs)),
  )
  const put = (path: readonly string[], items: readonly Json[]): void => {
    if (items.length > 0) spec = setAt(spec, path, items)
  }
  const networks = listAttachments(service.spec).map((each) => {
    const network = source.networks.find((known) => idOf(known) === textAt(each, 'Target'))
    return setAt(each, ['Target'], nameOf(network) || at(each, 'Target'))
  })
  put(NETWORKS, networks)
  put(
    MOUNTS,
    listAt(spec, ...MOUNTS).map((mount) => translateMount(mount, service, source)),
  )
  for (const kind of ['Secret', 'Config']) {
    const path = [...CONTAINER, `${kind}s`]
    put(
      path,
      listAt(spec, ...path).map((each) => setAt(each, [`${kind}ID`], undefined)),
    )
  }
  // `describePorts` gives the warning.
  const known = { services: listOldSpecs(situation), current: [] }
  return options.hasTraefik ? markForRoutes(spec, known, () => undefined) : spec
}

function listOldSpecs({ stacks }: Situation): readonly Json[] {
  return stacks.flatMap(({ services }) => services.map(({ spec }) => spec))
}

function translateMount(mount: Json, { places }: OldService, { engines }: Source): Json {
  // Docker ignores this field for services. tsswarm would create an empty folder in place of data.
  if (at(mount, 'BindOptions', 'CreateMountpoint') !== undefined)
    return setAt(mount, ['BindOptions', 'CreateMountpoint'], undefined)
  if (textAt(mount, 'Type') !== 'volume') return mount
  // Docker uses an existing volume as it is, whatever driver and options the mount names.
  const volume = (places.length > 0 ? places.map(({ nodeId }) => nodeId) : [...engines.keys()])
    .map((id) => findNamed(engines.get(id)?.volumes ?? [], textAt(mount, 'Source')))
    .find((each) => each !== undefined)
  if (volume === undefined || JSON.stringify(at(mount, ...DRIVER) ?? '').includes('{{'))
    return mount
  const driver = { Name: textAt(volume, 'Driver'), Options: objectAt(volume, 'Options') }
  if (!isLocalStorage(driver)) return setAt(mount, DRIVER, driver)
  return isLocalStorage(at(mount, ...DRIVER)) ? mount : setAt(mount, DRIVER, undefined)
}

/** Returns whether a volume with this driver keeps its files in the node's own folder for volumes. */
export function isLocalStorage(driver: Json): boolean {
  const hasOptions = Object.keys(objectAt(driver, 'Options')).length > 0
  return ['', 'local'].includes(textAt(driver, 'Name')) && !hasOptions
}

export function describeService(service: OldService, situation: Situation): readonly Finding[] {
  const { name, spec, tasks } = service
  if (service.isOneOff)
    return tasks.every(hasEnded)
      ? [note(`${name} has run to its end, so it is left out: a later deployment runs it again`)]
      : [blocker(`job ${name} has not ended in Docker: wait for it, or remove it`)]
  const count = isGlobal(spec) ? 'global' : `replicas: ${numberAt(spec, ...REPLICAS)}`
  return [
    note(`service ${name} moves (${count})`),
    ...describeState(service, situation),
    ...describeConstraints(service, situation),
    ...listMounts(spec, 'bind').flatMap((mount) => describeBind(name, textAt(mount, 'Source'))),
    ...describePorts(service, situation),
    ...describeLogs(service, situation),
  ]
}

function describeState(service: OldService, { source }: Situation): readonly Finding[] {
  const { name, spec, places, json } = service
  const update = textAt(json, 'UpdateStatus', 'State')
  if (service.mark === undefined && update !== '' && !update.endsWith('completed'))
    return [blocker(`the last update of ${name} is not complete: finish it, or roll it back`)]
  if (places.length === 0 && numberAt(spec, ...REPLICAS) > 0)
    return [blocker(`${name} has no running task in Docker: repair it, or scale it to 0`)]
  const obstacle = findReturnObstacle(service, source)
  if (obstacle !== undefined) return [blocker(obstacle)]
  return unique(places.map(({ nodeId }) => nodeId))
    .filter((id) => !source.engines.has(id))
    .map((id) => blocker(`tasks run on ${nameOfNode(source, id)}: add its socket with --from`))
}

function describeConstraints({ name, spec }: OldService, { pairs }: Situation): readonly Finding[] {
  return textsAt(spec, ...CONSTRAINTS).flatMap((text) => {
    const next = translateConstraint(text, pairs)
    if (next !== text)
      return warning(`the constraint ${text} of ${name} becomes ${next}: change its file too`)
    if (!/^\s*node\.id\s*!=/i.test(text)) return []
    return warning(`the constraint ${text} of ${name} excludes no node of tsswarm: use --map-node`)
  })
}

function describeBind(name: string, path: string): readonly Finding[] {
  if (/^(?:\/var)?\/run\/docker\.sock$/.test(path))
    return [warning(`${name} mounts Docker's socket, and gets that of tsswarm in its place`)]
  if (/^\/(?:$|(?:proc|sys|dev)(?:\/|$)|etc\/(?:localtime|timezone)$)/.test(path)) return []
  return [
    warning(`${name} mounts ${path} of its host, which is not copied: put it on the new nodes`),
  ]
}

function describePorts({ name, spec }: OldService, situation: Situation): readonly Finding[] {
  const { options } = situation
  const findings = listAt(spec, 'EndpointSpec', 'Ports').flatMap((port) => {
    const [inner, outer] = [numberAt(port, 'TargetPort'), numberAt(port, 'PublishedPort')]
    if (outer === 0) return warning(`port ${inner} of ${name} may get another published number`)
    return options.hasTraefik && [80, 443].includes(outer)
      ? warning(`${name} publishes port ${outer}, which routes need: leave a proxy behind`)
      : note(`port ${outer} of ${name} opens on the new nodes: point its clients there`)
  })
  if (!isForTraefik(spec, 'Labels')) return findings
  const doubt = options.hasTraefik && describeDoubt(spec, listOldSpecs(situation))
  if (doubt) return [...findings, warning(doubt)]
  return [
    ...findings,
    options.hasTraefik
      ? note(`the Traefik labels of ${name} become routes: deploy it with --traefik from now on`)
      : warning(`${name} has Traefik labels: move Traefik too, or make them routes with --traefik`),
  ]
}

function describeLogs(
  { name, spec, places }: OldService,
  { source }: Situation,
): readonly Finding[] {
  if (textAt(spec, 'TaskTemplate', 'LogDriver', 'Name') !== '') return []
  return places
    .flatMap(({ nodeId }) => source.engines.get(nodeId)?.logDriver ?? [])
    .filter((driver) => !['json-file', 'local'].includes(driver))
    .map((driver) =>
      warning(`${name} loses the log driver ${driver}, which is a setting of dockerd`),
    )
}
