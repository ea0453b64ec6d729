/**
 * Decides which networks, secrets and configs a stack needs in tsswarm, and converts them. Each copy
 * is labelled with the ID of its original, so a later run can tell a current copy, an outdated one
 * and somebody else's object apart.
 */
import { addressAt, findSubnet, formatAddress, overlaps } from '../../lib/cidr.ts'
import { STACK_LABEL } from '../../lib/docker/labels.ts'
import { CONTAINER } from '../../lib/docker/spec-paths.ts'
import {
  at,
  compact,
  type Json,
  type JsonObject,
  listAt,
  numberAt,
  objectAt,
  setAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { blocker, type Finding, note, warning } from './finding.ts'
import type { Situation } from './situation.ts'
import { listNetworks, type OldStack, titleOf } from './stacks.ts'
import { findNamed, idOf, labelOf, nameOf, type Source } from './swarms.ts'

const ORIGIN_LABEL = 'tsswarm.migrate.origin'
/** Docker reports this option for each overlay network, but chooses it by itself. */
const VXLAN_OPTION = 'com.docker.network.driver.overlay.vxlanid_list'
const FILE_KINDS = { secret: 'Secret', config: 'Config' } as const

export type Kind = 'network' | keyof typeof FILE_KINDS

export type ObjectCopy = {
  readonly kind: Kind
  readonly sourceId: string
  /** The spec of the copy. That of a secret has no data. */
  readonly spec: JsonObject
  /** The outdated copy that tsswarm has from an earlier move. */
  readonly former: Json
}

type Decision = { readonly copy?: ObjectCopy; readonly findings: readonly Finding[] }

export function planObjects(
  stack: OldStack,
  situation: Situation,
): { readonly copies: readonly ObjectCopy[]; readonly findings: readonly Finding[] } {
  const decisions = (['network', 'secret', 'config'] as const).flatMap((kind) =>
    listNeeded(kind, stack, situation.source).map((object) => decide(kind, object, situation)),
  )
  return {
    copies: decisions.flatMap(({ copy }) => copy ?? []),
    findings: [
      ...decisions.flatMap(({ findings }) => findings),
      ...describeSplits(stack, situation),
    ],
  }
}

/** Names the objects that belong to no stack, and that no service uses. */
export function describeUnused({ source, stacks }: Situation): readonly Finding[] {
  return (['network', 'secret', 'config'] as const).flatMap((kind) => {
    const needed = stacks.flatMap((stack) => listNeeded(kind, stack, source))
    return source[`${kind}s`]
      .filter((object) => !needed.includes(object) && !isBuiltIn(kind, object))
      .map((object) => note(`${kind} ${nameOf(object)} stays behind, because no service uses it`))
  })
}

function listNeeded(kind: Kind, stack: OldStack, source: Source): readonly Json[] {
  const used =
    kind === 'network'
      ? listNetworks(stack, source).map(idOf)
      : stack.services.flatMap(({ spec }) =>
          listAt(spec, ...CONTAINER, `${FILE_KINDS[kind]}s`).map((reference) =>
            textAt(reference, `${FILE_KINDS[kind]}ID`),
          ),
        )
  const isOwn = (object: Json): boolean =>
    stack.kind === 'stack' && labelOf(object, STACK_LABEL) === stack.name
  return source[`${kind}s`].filter(
    (object) => (used.includes(idOf(object)) || isOwn(object)) && !isBuiltIn(kind, object),
  )
}

function isBuiltIn(kind: Kind, object: Json): boolean {
  const isPredefined = ['host', 'bridge'].includes(nameOf(object))
  return kind === 'network' && (isPredefined || at(object, 'Ingress') === true)
}

function decide(kind: Kind, object: Json, { source, target }: Situation): Decision {
  const [name, sourceId] = [nameOf(object), idOf(object)]
  const former = findNamed(target[`${kind}s`], name)
  const origin = labelOf(former, ORIGIN_LABEL)
  if (origin === sourceId) return { findings: [] }
  const isHidden =
    kind === 'secret' && (at(object, 'Spec', 'Driver') ?? at(object, 'Spec', 'Templating'))
  if (former !== undefined && (origin === '' || kind === 'network' || isHidden))
    return { findings: [warning(`${kind} ${name} exists in tsswarm, and is used as it is there`)] }
  if (isHidden) {
    const text = `secret ${name} is a template or has a driver, so no task can read its source: create it with 'tsswarm secret create'`
    return { findings: [blocker(text)] }
  }
  const plain = kind === 'network' ? toNetworkSpec(object, source) : at(object, 'Spec')
  const spec = objectAt(setAt(plain, ['Labels', ORIGIN_LABEL], sourceId))
  const findings = [note(`${kind} ${name} ${describeCopy(kind, spec)}`)]
  if (former !== undefined)
    findings.push(warning(`${kind} ${name} has changed in Docker, so its earlier copy is replaced`))
  return { copy: { kind, sourceId, spec, former }, findings }
}

function describeCopy(kind: Kind, spec: Json): string {
  if (kind === 'secret') return 'is read through a short-lived task, and copied'
  if (kind === 'config') return 'is copied'
  const settings = textAt(spec, 'ConfigFrom', 'Network')
  if (settings !== '')
    return `is created, and needs the config-only network ${settings} on each node`
  const subnets = listAt(spec, 'IPAM', 'Config').map((each) => textAt(each, 'Subnet'))
  return `is created with ${subnets.length === 0 ? 'a new subnet' : subnets.join(' and ')}`
}

/** The spec has only what the user asked for, or else the next `stack deploy` would be refused. */
function toNetworkSpec(network: Json, source: Source): JsonObject {
  const settings = textAt(network, 'ConfigFrom', 'Network')
  const head = { Name: nameOf(network), Driver: at(network, 'Driver'), Scope: 'swarm' }
  const common = compact({
    ...head,
    Labels: at(network, 'Labels'),
    Attachable: at(network, 'Attachable'),
  })
  if (settings !== '') return { ...common, ConfigFrom: { Network: settings } }
  return compact({
    ...common,
    Internal: at(network, 'Internal'),
    EnableIPv6: at(network, 'EnableIPv6'),
    Options: setAt(at(network, 'Options'), [VXLAN_OPTION], undefined),
    IPAM: compact({
      Driver: at(network, 'IPAM', 'Driver'),
      Config: listChosenSubnets(network, source),
    }),
  })
}

/**
 * Returns the subnets that the user chose, which only a task shows. Without a task, a subnet counts
 * as chosen unless it looks like one from Docker's pool.
 */
function listChosenSubnets(network: Json, { tasks, info }: Source): readonly Json[] {
  const shown = tasks
    .flatMap((task) => listAt(task, 'NetworksAttachments'))
    .find((attachment) => textAt(attachment, 'Network', 'ID') === idOf(network))
  if (shown !== undefined)
    return listAt(shown, 'Network', 'Spec', 'IPAMOptions', 'Configs').map((each) =>
      compact({
        Subnet: at(each, 'Subnet'),
        IPRange: at(each, 'Range'),
        Gateway: isUsualGateway(each) ? undefined : at(each, 'Gateway'),
      }),
    )
  const cluster = at(info, 'Swarm', 'Cluster')
  const pools = textsAt(cluster, 'DefaultAddrPool').flatMap((text) => findSubnet(text) ?? [])
  return listAt(network, 'IPAM', 'Config').flatMap((each) => {
    const subnet = findSubnet(textAt(each, 'Subnet'))
    const isAllocated =
      subnet?.prefixLength === numberAt(cluster, 'SubnetSize') &&
      pools.some((pool) => overlaps(pool, subnet))
    return isAllocated ? [] : { Subnet: textAt(each, 'Subnet') }
  })
}

/** Docker adds the subnet's first address to the spec if the user has named no gateway. */
function isUsualGateway(config: Json): boolean {
  const subnet = findSubnet(textAt(config, 'Subnet'))
  return subnet !== undefined && formatAddress(addressAt(subnet, 1)) === textAt(config, 'Gateway')
}

/** A network does not span both swarms. */
function describeSplits(stack: OldStack, { source, stacks }: Situation): readonly Finding[] {
  return listNetworks(stack, source).flatMap((network) => {
    const others = stacks.filter(
      (other) =>
        other !== stack &&
        other.mark?.phase !== 'moved' &&
        listNetworks(other, source).includes(network),
    )
    if (others.length === 0 || isBuiltIn('network', network)) return []
    return warning(
      `network ${nameOf(network)} is shared with ${others.map(titleOf).join(', ')}: services reach each other on it only while they are in the same swarm`,
    )
  })
}
