/**
 * Judges a proxy that finds its backends through Docker's socket. The socket lists only the
 * containers of its own node, so a backend on another node gets no requests.
 */
import { DOCKER_SOCKETS } from '../../../lib/docker/defaults.ts'
import type { Service } from '../../../proto/gen/objects.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { isWanted } from '../../../proto/task-state.ts'
import { listPorts } from '../networks.ts'
import { nameOfNode } from '../node.ts'
import { findStackName, listStackServices } from '../stacks.ts'
import { type Finding, keyOf, toUpdate } from './finding.ts'
import type { Subject } from './restart.ts'
import type { Survey } from './survey.ts'

export function judgeDiscovery(survey: Survey, { service, running }: Subject): readonly Finding[] {
  const { view } = survey
  const stack = findStackName(service)
  const [first] = running
  if (stack === undefined || first === undefined || !isProxy(service)) return []
  const services = listStackServices(view, stack)
  survey.spend(services.length)
  const seen = new Set(running.map(({ nodeId }) => nodeId))
  const missed = services.filter((other) => {
    if (other.id === service.id || !asksForProxy(other)) return false
    const tasks = [...view.tasks.by('service', other.id)]
    survey.spend(tasks.length)
    const placed = tasks.filter(({ desiredState, nodeId }) => isWanted(desiredState) && nodeId)
    return placed.length > 0 && !placed.some(({ nodeId }) => seen.has(nodeId))
  })
  if (missed.length === 0) return []
  const node = view.nodes.get(first.nodeId)
  const constraint = `node.hostname==${node === undefined ? 'NODE' : nameOfNode(node)}`
  const pinned = [service, ...missed]
  const weakness = {
    Kind: 'docker-socket',
    Message: `${nameOf(service)} cannot find ${missed.map(nameOf).join(', ')}, because Docker's socket lists only the containers of its own node: run them on one node, or use routes in place of the proxy`,
    IsSerious: true,
    Command: pinned
      .map((each) => toUpdate(each, ['--constraint-add', constraint], '').Command)
      .join(' && '),
    Compose: `${pinned.map((each) => `services.${keyOf(each)}`).join(', ')}: add the constraint ${constraint}`,
  }
  return [{ weakness }]
}

function isProxy(service: Service): boolean {
  const mounts = service.spec?.task?.container?.mounts ?? []
  return (
    mounts.some(({ source }) => DOCKER_SOCKETS.includes(source)) && listPorts(service).length > 0
  )
}

/** Returns whether the containers carry the settings of Traefik, Caddy's Docker proxy or nginx-proxy. */
function asksForProxy({ spec }: Service): boolean {
  const { env = [], labels = new Map<string, string>() } = spec?.task?.container ?? {}
  if (labels.get('traefik.enable') === 'false') return false
  return (
    env.some((entry) => entry.startsWith('VIRTUAL_HOST=')) ||
    [...labels.keys()].some((key) => /^(?:traefik\.|caddy(?:$|[._]))/.test(key))
  )
}
