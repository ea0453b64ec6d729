/**
 * The control loop that gives volumes to the paths that an image declares with `VOLUME`, and to
 * anonymous mounts (docs/mounts.md). Only the node that pulls an image is sure to know its paths, so
 * that node holds the task back and names them (`rules/data/image-volumes.ts`).
 *
 * The loop adds the mounts to the spec, and puts a new task in the place of the one that waits. The
 * spec keeps its version, because it means what it meant before. So the update, its verification and
 * the stack's revision go on as if the mounts had been there from the start.
 */
import { STACK_LABEL } from '../lib/docker/labels.ts'
import { isEqual } from '../lib/equal.ts'
import { refusal, SwarmError } from '../lib/errors.ts'
import type { Service, Task } from '../proto/gen/objects.ts'
import type { ServiceSpec } from '../proto/gen/specs.ts'
import type { SwarmVolume } from '../proto/gen/volumes.ts'
import { isWanted } from '../proto/task-state.ts'
import { listAwaitedPaths, listUnkeptPaths } from '../rules/data/image-volumes.ts'
import { ADMIN, isInScope } from './model/access/access.ts'
import { listOwners } from './model/access/ownership.ts'
import { checkShares } from './model/access/shares.ts'
import {
  isOfKeptSource,
  nameInSlot,
  nameKeptSource,
  withKeptPaths,
} from './model/mounts/kept-volumes.ts'
import { findUnkeptTask, listAnonymousPaths } from './model/mounts/unkept-data.ts'
import { checkObjectSizes } from './model/object-size.ts'
import { isSameProgram } from './model/outdated-task.ts'
import { findPreview } from './model/stack-settings/previews.ts'
import { findStackName, isSameSpec, listRevisions } from './model/stacks.ts'
import { newTask, withDesired, withManagerState } from './model/task.ts'
import { checkVolumeCounts } from './model/volumes/counts.ts'
import { NOTHING, newReconciler, serviceOfKey } from './orchestrator/reconciler.ts'
import { createTask, updateTask } from './orchestrator/slots.ts'
import { withPreviews } from './requests/stack-settings/preview-volumes.ts'
import { checkServiceSpec } from './requests/validate.ts'
import type { Change } from './store/change.ts'
import { viewAfter } from './store/draft.ts'
import type { Reconcile, Round } from './store/round.ts'
import type { View } from './store/view.ts'
import { bequeath } from './volumes/anonymous/bequests.ts'
import { storeVolume } from './volumes/transitions.ts'

export function newImageVolumeReconciler(): Reconcile {
  return newReconciler({
    listTouched: ({ view, changed }) => {
      const tasks = changed.all
        ? view.tasks.list()
        : changed.ids.tasks.values().map((id) => view.tasks.get(id))
      const keys: string[] = []
      for (const task of tasks)
        if (task && isWaiting(task)) keys.push(`${task.serviceId}/${task.id}`)
      return keys
    },
    reconcileKey: (round, key) => {
      const [serviceId = '', id = ''] = key.split('/')
      const [service, task] = [round.view.services.get(serviceId), round.view.tasks.get(id)]
      if (service?.spec === undefined || task === undefined || !isWaiting(task)) return NOTHING
      try {
        return { changes: keepPaths(round, service, service.spec, task) }
      } catch (error) {
        if (!(error instanceof SwarmError)) throw error
        const paths = listAwaitedPaths(task).join(' and ')
        const text = `${paths} cannot get a volume: ${error.message}`
        const said = { now: round.now, wallMs: round.wallMs, message: 'preparing', error: text }
        return { changes: [updateTask(withManagerState(task, 'rejected', said))] }
      }
    },
    subjectOf: serviceOfKey,
    // The limits on volumes count what is stored, so each service must see the one before it.
    keysPerRound: 1,
  })
}

function isWaiting(task: Task): boolean {
  return isWanted(task.desiredState) && listAwaitedPaths(task).length > 0
}

function keepPaths(
  round: Round,
  service: Service,
  current: ServiceSpec,
  task: Task,
): readonly Change[] {
  const { view } = round
  const paths = listUnkeptPaths(task.spec?.container?.mounts ?? [], listAwaitedPaths(task))
  const sources = new Map(paths.map((path) => [path, chooseSource(view, service, path)]))
  const previewId = findPreview(view, findStackName(service))?.id
  const own = { ...current, task: task.spec, endpoint: task.endpoint }
  const version = withKeptPaths(own, sources, previewId)
  const isCurrent = isSameProgram(task, service)
  const stored = isCurrent
    ? storeSpec(round, service, withKeptPaths(current, sources, previewId))
    : []
  const standIn = newStandIn(round, { ...service, spec: version }, task)
  return [
    ...stored,
    ...inherit(round, service, standIn.slot, sources),
    { kind: 'remove', table: 'tasks', id: task.id },
    createTask(standIn),
  ]
}

/** The new volumes get the files of a predecessor's anonymous ones, so that task must end first. */
function inherit(
  round: Round,
  service: Service,
  slot: number,
  sources: ReadonlyMap<string, string>,
): readonly Change[] {
  const last = findUnkeptTask(round.view, service)
  if (last === undefined) return []
  const changes = listAnonymousPaths(last).flatMap((path) => {
    const source = sources.get(path)
    const volume = source && bequeath(round, nameInSlot(source, slot), last, path)
    return volume ? [storeVolume(round.view, volume)] : []
  })
  if (changes.length === 0 || !isWanted(last.desiredState)) return changes
  return [...changes, updateTask(withDesired(last, 'shutdown', round.now))]
}

/** The task has no container yet, so it can vanish without a trace in the service's history. */
function newStandIn(round: Round, service: Service, task: Task): Task {
  // A service that is scaled to 0 and back begins with slot 1, and must find its files there.
  const isAlone = [...round.view.tasks.by('service', service.id)].every(
    ({ slot, desiredState }) => slot === task.slot || !isWanted(desiredState),
  )
  const slot = isAlone ? 1 : task.slot
  const desired = task.desiredState === 'running' && slot === task.slot ? 'running' : 'ready'
  return {
    ...newTask(service, { slot, nodeId: '', desired, after: task }, round),
    specVersion: task.specVersion,
    serviceAnnotations: task.serviceAnnotations,
    replaces: slot === task.slot ? task.replaces : '',
    startAfterMs: task.startAfterMs,
    restartsInRow: task.restartsInRow,
    madeByUpdate: task.madeByUpdate,
    canary: task.canary,
    succession: task.succession,
  }
}

/** Throws if the swarm, or the scope of the spec's author, has no room for further volumes. */
function storeSpec(
  { view, random }: Round,
  service: Service,
  spec: ServiceSpec,
): readonly Change[] {
  const own: readonly Change[] = [
    { kind: 'update', table: 'services', object: { ...service, spec } },
  ]
  checkServiceSpec(spec)
  checkVolumeCounts(view, own)
  const author = listOwners(view).find(({ name }) => name === service.history[0]?.author)
  if (author !== undefined) {
    const { id: tokenId, name, stacks, labels } = author
    const caller = { ...ADMIN, isAdmin: false, tokenId, name, stacks, labels }
    checkShares({ caller, before: view, after: viewAfter(view, own) }, own)
  }
  const changes = [...withPreviews(view, own, random), ...amendRevision(view, service, spec)]
  checkObjectSizes(view, changes)
  return changes
}

/** The stack's revision would otherwise take the new mounts for a change by another client. */
function amendRevision(view: View, service: Service, spec: ServiceSpec): readonly Change[] {
  const [revision] = listRevisions(view, findStackName(service) ?? '')
  const services = revision?.services.map((each) => (isSameSpec(each, service.spec) ? spec : each))
  if (revision === undefined || services === undefined || isEqual(services, revision.services))
    return []
  return [{ kind: 'update', table: 'stacks', object: { ...revision, services } }]
}

/** A service finds the files of an earlier one with its name. Throws if those have another owner. */
function chooseSource(view: View, service: Service, path: string): string {
  const source = nameKeptSource(service.spec, path)
  const [stack, own] = [findStackName(service), service.spec?.annotations?.labels]
  const owners = listOwners(view)
  const isForeign = ({ labels }: SwarmVolume): boolean => {
    // An import or a restore may give no labels. The prefix of the name then tells the stack.
    if (stack !== undefined && labels.size === 0) return false
    if (labels.get(STACK_LABEL) !== stack) return true
    return owners.some((each) => isInScope(each, own) !== isInScope(each, labels))
  }
  const taken = [...view.volumes.list()].find(
    (volume) => isOfKeptSource(volume.name, source) && isForeign(volume),
  )
  if (taken === undefined) return source
  throw refusal(
    `the name ${taken.name} belongs to another stack or scope: mount a volume there, or rename the service`,
  )
}
