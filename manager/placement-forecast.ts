/**
 * Predicts where the tasks of changed services would run, for the dry run of a deployment. It runs
 * the leader's control loops on a temporary copy of the cluster state. In that copy, updates take
 * no time: outdated tasks free their resources immediately, and no service waits for another or
 * for the promotion of its canary.
 */
import { newSeededRandom } from '../lib/random.ts'
import type { Service } from '../proto/gen/objects.ts'
import { emptyVolumeMirror } from '../proto/gen/volumes.ts'
import { isWanted } from '../proto/task-state.ts'
import { wantsMirror } from '../rules/volume-settings.ts'
import { ControlLoops } from './control-loops.ts'
import { newLoops } from './handlers.ts'
import { newDirtyTest } from './model/outdated-task.ts'
import { isWaiting } from './model/start-order.ts'
import { isOfOldIteration } from './model/task.ts'
import { listMounted } from './model/volumes/homes.ts'
import type { Change } from './store/change.ts'
import { Draft } from './store/draft.ts'
import type { View } from './store/view.ts'
import { findReplacementMirror } from './volumes/mirrors.ts'
import { MountIndex } from './volumes/mount-index.ts'
import { reconcileUsers } from './volumes/users.ts'
import { newVolumeReconciler } from './volumes/volumes.ts'

/** The names of the control loops that create tasks and choose nodes for them. */
const LOOPS: readonly string[] = ['replicated', 'global', 'jobs', 'allocator', 'scheduler']
/**
 * A dry run simulates the control loops to predict task placement. It stops after this many
 * iterations, so a huge service might get an incomplete prediction.
 */
const RUNS_MAX = 500

/**
 * Predicts where the tasks of the services in `serviceIds` will run, and returns the predicted
 * state. `view` must already contain the new specs. The tasks of a service that is not in `view`
 * are dropped.
 */
export function forecastTasks(view: View, serviceIds: ReadonlySet<string>): View {
  const draft = new Draft(view)
  draft.apply([...listOutdated(view, serviceIds), ...listWaiting(view, serviceIds)])
  const loops = new ControlLoops([
    { name: 'volumes', reconcile: newVolumeReconciler(serviceIds) },
    ...newLoops().filter(({ name }) => LOOPS.includes(name)),
  ])
  const random = newSeededRandom(view.index)
  for (let count = 0; count < RUNS_MAX; count++) {
    const run = loops.runNext({ view: draft.view, now: view.timeMs, wallMs: 0, random })
    if (run === undefined) break
    draft.apply(run.outcome.changes)
    loops.noteChanges(run.outcome.changes, run.name)
  }
  addMirrors(draft)
  return draft.view
}

/** The control loop chooses a mirror only after the home has made the volume's file. */
function addMirrors(draft: Draft): void {
  const now = draft.view.timeMs
  for (const volume of [...draft.view.volumes.list()]) {
    if (volume.nodeId === '' || volume.mirror || !wantsMirror(volume.settings)) continue
    const node = findReplacementMirror({ view: draft.view, now }, volume)
    if (node === undefined) continue
    const object = { ...volume, mirror: { ...emptyVolumeMirror, nodeId: node.id } }
    draft.apply([{ kind: 'update', table: 'volumes', object }])
  }
}

/**
 * Predicts the settings and users of the volumes that these services mount. It places no task, so it
 * is cheap enough for the reply to every deployment.
 */
export function forecastVolumes(view: View, services: readonly Service[]): View {
  const index = new MountIndex()
  const none = new Set<string>()
  const ids = new Set(services.map(({ id }) => id))
  const draft = new Draft(view)
  const round = { view, now: view.timeMs, random: newSeededRandom(view.index) }
  const former = new Set(
    services.flatMap((service) => listMounted(view, service).map(({ volume }) => volume.name)),
  )
  const mounted = index.update(view, { all: true, ids: { services: none, tasks: none } })
  for (const name of new Set([...mounted, ...former])) {
    const uses = index.listUses(view, name)
    const change =
      (former.has(name) || uses.some(({ service }) => ids.has(service.id))) &&
      reconcileUsers(round, name, uses)
    if (change) draft.apply([change])
  }
  return draft.view
}

function listOutdated(view: View, serviceIds: ReadonlySet<string>): readonly Change[] {
  const changes: Change[] = []
  const remove = (id: string): void => {
    changes.push({ kind: 'remove', table: 'tasks', id })
  }
  for (const id of serviceIds) {
    const service = view.services.get(id)
    const isDirty = service && newDirtyTest(service, (nodeId) => view.nodes.get(nodeId))
    for (const task of view.tasks.by('service', id))
      if (service === undefined || isDirty === undefined) remove(task.id)
      else if (isOfOldIteration(task, service)) remove(task.id)
      else if (isWanted(task.desiredState) && (task.canary || isDirty(task))) remove(task.id)
  }
  return changes
}

function listWaiting(view: View, serviceIds: ReadonlySet<string>): readonly Change[] {
  return [...serviceIds].flatMap((id): readonly Change[] => {
    const service = view.services.get(id)
    if (service === undefined || !(isWaiting(service) || service.canary)) return []
    const object = { ...service, waitsFor: [], canary: undefined }
    return [{ kind: 'update', table: 'services', object }]
  })
}
