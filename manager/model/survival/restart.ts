/** Judges whether a service has tasks after the loss of a host. `mounts.ts` judges its data. */
import { findReference, formatFamiliar } from '../../../lib/docker/image-reference.ts'
import { emptyTask, type Node, type Service, type Task } from '../../../proto/gen/objects.ts'
import { emptyPlacement, emptyTaskSpec } from '../../../proto/gen/specs.ts'
import { nameOf } from '../../../proto/object-name.ts'
import { isTerminal, isWanted } from '../../../proto/task-state.ts'
import { matchesConstraints, parseConstraint } from '../constraint.ts'
import { findUnfinishedRun } from '../history/unfinished-run.ts'
import { canServe } from '../images/holders.ts'
import { isGlobal, isJob, isScheduled } from '../mode.ts'
import { listTiedFolders } from '../mounts/host-folders.ts'
import { nameOfNode } from '../node.ts'
import { hostPortsOf } from '../reservations.ts'
import { getReservations } from '../resources.ts'
import { getState } from '../task.ts'
import { isNodeUp, listTaskVolumes } from '../volumes/homes.ts'
import {
  ADD_HOST,
  BEING_SET_UP,
  type Finding,
  fails,
  isUnsure,
  listPins,
  toConstraintRemoval,
  toUpdate,
  type Weakness,
} from './finding.ts'
import type { Survey } from './survey.ts'

export type Subject = {
  readonly service: Service
  readonly tasks: readonly Task[]
  readonly running: readonly Task[]
}

export function judgeRestart(survey: Survey, subject: Subject): readonly Finding[] {
  const { service, tasks, running } = subject
  const idle = findIdleness(subject)
  if (idle !== undefined) return [{ survival: { level: 'idle', text: idle } }]
  if (survey.nodes.length === 0) return [{ survival: isUnsure('needs node:read') }]
  const [first] = running
  if (isScheduled(service)) return judgeSchedule(survey, service, tasks.at(-1))
  if (first === undefined) return [{ survival: isUnsure('not running') }]
  const hostIds = new Set(running.map(({ nodeId }) => nodeId))
  // A fence stops a task on any node once the managers are away.
  const isFenced = (service.spec?.task?.disconnect?.stopAfterMs ?? 0) > 0
  const needsQuorum = survey.neededManagers.some(({ id }) => isFenced || hostIds.has(id))
  const quorum = needsQuorum ? [describeQuorum(survey)] : []
  if (survey.nodes.length === 1) return [describeQuorum(survey)]
  if (hostIds.size > 1)
    return [...quorum, { survival: { level: 'yes', text: 'yes, other replicas' } }]
  const task = { ...first, spec: service.spec?.task, endpoint: service.spec?.endpoint }
  return [
    ...quorum,
    ...judgePolicy(survey, service, first),
    ...(isGlobal(service) ? [describePlacement(survey, service, task)] : []),
    ...(isGlobal(service) ? [] : judgePlace(survey, service, task)),
    ...judgeImage(survey, service, task.nodeId),
    { survival: { level: 'yes', text: 'yes, restarts elsewhere' } },
  ]
}

function findIdleness({ service, tasks }: Subject): string | undefined {
  const mode = service.spec?.mode
  if (isJob(service)) return isScheduled(service) ? undefined : 'a job, runs once'
  if (mode?.kind === 'replicated' && mode.replicated.replicas === 0) return 'has no replicas'
  if (findUnfinishedRun(service, tasks) !== undefined) return 'has not finished'
  const isOver =
    tasks.some((task) => getState(task) === 'complete') &&
    tasks.every((task) => isTerminal(getState(task)) || !isWanted(task.desiredState))
  return isOver ? 'has finished' : undefined
}

function judgeSchedule(survey: Survey, service: Service, last = emptyTask): readonly Finding[] {
  if (survey.nodes.length === 1) return [describeQuorum(survey)]
  const spec = { ...last, spec: service.spec?.task, nodeId: '' }
  const [node, other] = survey.listEligible(spec).filter((each) => survey.fits(spec, each))
  const task = { ...spec, nodeId: node?.id ?? '' }
  const isHidden = survey.sight.isScoped && needsRoom(task)
  return [
    ...(survey.neededManagers.length > 0 ? [describeQuorum(survey)] : []),
    ...(other === undefined ? [describePlacement(survey, service, task)] : []),
    ...(isHidden ? [HIDDEN_ROOM] : []),
    ...judgeImage(survey, service, ''),
    { survival: { level: 'yes', text: 'yes, next run elsewhere' } },
  ]
}

function describeQuorum(survey: Survey): Finding {
  const { view, nodes, managers, neededManagers } = survey
  const down = managers.filter(({ id }) => !isNodeUp(view, id))
  const missing = Math.max(1, 2 * down.length - managers.length + 3)
  const workers: string[] = []
  for (const node of survey.readyNodes) {
    if (workers.length === missing) break
    if (node.member === undefined) workers.push(nameOfNode(node))
  }
  const names = (all: readonly Node[], word: string): string => all.map(nameOfNode).join(word)
  const other = down.length > 0 ? `: start ${names(down, ' and ')} again, or add managers` : ''
  const isAlone = nodes.length === 1
  return {
    survival: fails(isAlone ? 'only one host' : 'no quorum left'),
    weakness: {
      Kind: 'quorum',
      Message: isAlone
        ? 'the swarm has only one host, and needs three managers to survive the loss of one'
        : `without ${names(neededManagers, ' or ')}, the managers have no quorum and replace no task${other}`,
      Command:
        workers.length === missing
          ? `tsswarm node promote ${workers.join(' ')}`
          : `tsswarm machine add --manager${' HOST'.repeat(missing)}`,
    },
  }
}

function judgePolicy({ view }: Survey, service: Service, task: Task): readonly Finding[] {
  if (service.spec?.task?.restart?.condition !== 'none') return []
  // A task follows its volume to the mirror, whatever the policy says.
  const isMirrored = listTaskVolumes(view, task).some(({ mirror }) => mirror !== undefined)
  if (isMirrored && service.spec.task.disconnect === undefined) return []
  const weakness = {
    Kind: 'restart',
    Message: `the restart policy of ${nameOf(service)} replaces no task`,
    ...toUpdate(
      service,
      ['--restart-condition', 'any'],
      'set deploy.restart_policy.condition: any',
    ),
  }
  return [{ survival: fails('never restarted'), weakness }]
}

const HIDDEN_ROOM: Finding = { survival: isUnsure('the room on nodes is outside your scope') }

function judgePlace(survey: Survey, service: Service, task: Task): readonly Finding[] {
  // `mounts.ts` names the folder that keeps this task on its host.
  if (listTiedFolders(survey.view, task).length > 0) return []
  const others = survey.listEligible(task)
  const joins = task.spec?.placement?.affinities.some(({ isAnti }) => !isAnti) ?? false
  if (!others.some((node) => (joins ? node.id !== task.nodeId : survey.fits(task, node))))
    return [describePlacement(survey, service, task)]
  if (!needsRoom(task)) return []
  const { unplacedIds, isCrowded } = survey.evacuate(task.nodeId)
  if (isCrowded || unplacedIds.has(service.id)) return [describePlacement(survey, service, task)]
  return survey.sight.isScoped ? [HIDDEN_ROOM] : []
}

function needsRoom(task: Task): boolean {
  const { nanoCpus, memoryBytes, generic } = getReservations(task)
  const affinities = task.spec?.placement?.affinities ?? []
  return nanoCpus + memoryBytes + generic.length + hostPortsOf(task).length + affinities.length > 0
}

function describePlacement(survey: Survey, service: Service, task: Task): Finding {
  const name = nameOf(service)
  const isOther = ({ id }: Node): boolean => id !== task.nodeId
  const found = (reason: string, weakness: Omit<Weakness, 'Kind'>): Finding => ({
    survival: fails(reason),
    weakness: { Kind: 'placement', ...weakness },
  })
  if (survey.listEligible(task).some(isOther))
    return isGlobal(service) && !isJob(service)
      ? { survival: isUnsure('runs on one node so far') }
      : found('no room elsewhere', {
          Message: `no other node is sure to have room for ${name}, with its reservations, ports and affinities`,
          Command: ADD_HOST,
        })
  const { placement = emptyPlacement, ...spec } = task.spec ?? emptyTaskSpec
  const free = { ...task, spec: { ...spec, placement: { ...placement, constraints: [] } } }
  const node = survey.listEligible(free).find(isOther)
  const unmet =
    node === undefined
      ? listPins(service)
      : placement.constraints.filter((text) => !matchesConstraints([parseConstraint(text)], node))
  if (unmet.length > 0)
    return found('its constraints', {
      Message: `the constraints of ${name} allow no second node`,
      ...toConstraintRemoval(service, unmet),
    })
  if (survey.readyNodes.some(isOther))
    return found('no other node suits it', {
      Message: `no other node has free disk space and the platform, volume plugins and network drivers that ${name} needs`,
      Command: ADD_HOST,
    })
  const resting = survey.nodes.find((each) => isOther(each) && isNodeUp(survey.view, each.id))
  return found('no other node is active', {
    Message: 'only one node takes tasks',
    Command: resting ? `tsswarm node update --availability active ${resting.id}` : ADD_HOST,
  })
}

/** `nodeId` is the node that is lost. It is empty if that may be any node. */
function judgeImage(survey: Survey, service: Service, nodeId: string): readonly Finding[] {
  const { images, nodes } = survey
  const given = images.isEmpty
    ? undefined
    : findReference(service.spec?.task?.container?.image ?? '')
  const reference = given && images.pin(given)
  const found = reference && images.find(reference)
  if (reference === undefined || found === undefined) return []
  if (found.image.origin?.pushed) return []
  const holders = images.listNodes(reference)
  survey.spend(3 * holders.length)
  const senders = holders.filter(canServe)
  if (senders.length > 1 || (nodeId !== '' && senders.some(({ id }) => id !== nodeId))) return []
  const image = formatFamiliar({ ...reference, digest: undefined })
  const isTaker = (node: Node): boolean =>
    !holders.includes(node) && canServe(node) && !node.description?.diskFull
  // The managers copy only an image whose digest they know.
  if (reference.digest !== undefined && senders.length > 0 && nodes.some(isTaker))
    return [{ survival: BEING_SET_UP, pending: `the second copy of image ${image}` }]
  const weakness = {
    Kind: 'image',
    Message: `no second node can supply image ${image}: push it to a registry`,
    ...toUpdate(service, ['--image', 'REGISTRY/IMAGE'], 'name that registry in image'),
  }
  return [{ survival: fails('its image is on one node'), weakness }]
}
