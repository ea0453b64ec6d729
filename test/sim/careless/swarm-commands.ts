/** The careless operator's commands for the whole swarm: its settings, backups and restores. */

import { refusal } from '../../../lib/errors.ts'
import { getCluster } from '../../../manager/ca/ca.ts'
import { getClusterEpoch } from '../../../manager/model/volumes/mirror-link.ts'
import { sortOldNodes } from '../../../manager/restore/old-nodes.ts'
import { listRestoreChanges } from '../../../manager/restore/restored-state.ts'
import { restoreStore } from '../../../manager/snapshot-job.ts'
import { newEntry } from '../../../manager/store/entry.ts'
import { emptyClusterUpdate } from '../../../proto/gen/control.ts'
import { emptyDestinationSpec } from '../../../proto/gen/notify.ts'
import { emptyNodeStatus } from '../../../proto/gen/objects.ts'
import { emptyProductionUpdate } from '../../../proto/gen/production.ts'
import type { History } from '../volumes/writes.ts'
import { Group } from './group.ts'
import type { Host } from './host.ts'
import { listData } from './ledger.ts'
import type { Deeds, Operator } from './operator.ts'
import { BACKUP } from './shop.ts'
import { newHostNode } from './swarm.ts'
import { acceptOtherCode } from './volume-commands.ts'

export const SWARM_COMMANDS: Deeds = {
  'swarm init': [
    6,
    (operator) => operator.draw(restore, restore, restore, forceNewCluster)(operator),
  ],
  'swarm update': [1, update],
  'backup create': [3, backUpSwarm],
  'backup schedule': [2, schedule],
  'backup now': [
    1,
    (operator) =>
      operator.send({
        kind: 'backupScheduleChange',
        backupScheduleChange: { body: { kind: 'request', request: { startAgain: false } } },
      }),
  ],
  'notify add': [1, addDestination],
  'notify resume': [2, resumeDestination],
}

/** Only the stories with production settings have this use of `swarm update`. */
export const PRODUCTION_COMMANDS: Deeds = {
  'swarm update --production': [
    3,
    (operator) => setProduction(operator, operator.draw(true, true, false)),
  ],
}

export function setProduction(operator: Operator, isOn = true): void {
  const productionUpdate = { ...emptyProductionUpdate, isOn, backupTo: '/production' }
  operator.send({ kind: 'productionUpdate', productionUpdate })
}

export function backUpSwarm(operator: Operator): void {
  if (operator.swarm.group.leader === undefined) throw refusal('there is no leader')
  operator.note(`index ${operator.view.index}`)
  operator.files.push(operator.swarm.group.save())
}

export function addDestination(operator: Operator): void {
  const add = { ...emptyDestinationSpec, name: 'ops', url: 'https://hooks.example/ops' }
  operator.send({ kind: 'notifyChange', notifyChange: { body: { kind: 'add', add } } })
}

function resumeDestination(operator: Operator): void {
  const resumeId = operator.pick(operator.view.destinations.list()).id
  operator.send({ kind: 'notifyChange', notifyChange: { body: { kind: 'resumeId', resumeId } } })
}

function update(operator: Operator): void {
  const { draw, view, swarm } = operator
  const { meta, spec: stored } = getCluster(view)
  const change = draw(
    { taskHistoryLimit: 0 },
    { heartbeatPeriodMs: 1_000 },
    { heartbeatPeriodMs: 3_000 },
  )
  const spec = stored && { ...stored, ...change }
  swarm.trace(`$ ${JSON.stringify(change)}`)
  operator.send({
    kind: 'clusterUpdate',
    clusterUpdate: { ...emptyClusterUpdate, version: meta?.version ?? 0, spec },
  })
}

function schedule(operator: Operator): void {
  const { draw, view } = operator
  const update = {
    settings: draw(undefined, BACKUP),
    version: getCluster(view).meta?.version ?? 0,
    resume: draw(true, true, false),
  }
  operator.send({
    kind: 'backupScheduleChange',
    backupScheduleChange: { body: { kind: 'update', update } },
  })
}

function forceNewCluster(operator: Operator): void {
  const { group, hosts } = operator.swarm
  const host = operator.pick(hosts.filter((each) => each.isSteady && group.has(each)))
  operator.note(`--force-new-cluster on ${host.name}`)
  endGroup(operator, host)
  group.members = [host.member]
}

/** Restores any backup of the swarm. The operator may forget to name a host that has survived. */
function restore(operator: Operator): void {
  const { swarm, random } = operator
  const host = operator.pick(swarm.hosts.filter(({ isSteady }) => isSteady))
  restoreOn(operator, host, ({ isUp }) => random.integer(8) < (isUp ? 7 : 2))
}

/** Restores any backup of the swarm on this host. `isNamed` chooses the survivors. */
export function restoreOn(operator: Operator, host: Host, isNamed: (host: Host) => boolean): void {
  const { swarm, shop } = operator
  const wallMs = swarm.wallMs(host.nodeId)
  const file = operator.pick(operator.files)
  const store = restoreStore(file.index, file.store)
  const view = store.view()
  const survivors = swarm.hosts.filter(
    (each) => each.isJoined && view.nodes.get(each.nodeId) && isNamed(each),
  )
  const status = { ...emptyNodeStatus, addr: host.addr }
  const fresh = { ...newHostNode('', 'manager'), description: host.description, status }
  const ids = survivors.map(({ nodeId }) => nodeId)
  const old = sortOldNodes(view, fresh, ids)
  const id = old.self?.id ?? `${host.name}r${swarm.schedule.nowMs}`
  const changes = listRestoreChanges(view, { ...fresh, id }, old, wallMs)
  store.apply(view.index + 1, newEntry(changes, { timeMs: view.timeMs, wallMs }))
  // The epoch comes from the clock. All nodes refuse a lower one, so nothing more would happen.
  if (getClusterEpoch(store.view()) < getClusterEpoch(operator.view))
    throw refusal('its clock is behind the last restore')
  operator.note(`--restore of index ${file.index} on ${host.name} with survivors ${ids}`)
  swarm.count('swarm restores')
  endGroup(operator, host)
  host.kill()
  swarm.told.loseState()
  swarm.points.loseState()
  swarm.claims.loseState(store.view())
  operator.later(40_000, () => acceptOtherCode(operator))
  for (const name of shop.names) {
    // The operator has set such a copy aside, and a survivor has the data that it chose instead.
    const isReplaced = ({
      volumeId,
      epoch,
      history,
    }: ReturnType<typeof listData>[number]): boolean =>
      swarm.told.statements.some(
        (each) => each.name === name && each.kind === 'choice' && each.atMs >= (history?.atMs ?? 0),
      ) &&
      survivors
        .flatMap((each) => listData(each, name))
        .some((data) => data.volumeId === volumeId && data.epoch > epoch)
    // A snapshot whose partners have not arrived would give a task two moments.
    const listHeld = (survivor: Host): readonly History[] =>
      listData(survivor, name)
        .filter((data) => !('moment' in data) || data.moment.underWay.size === 0)
        .filter((data) => !isReplaced(data))
        .map(({ history }) => history)
    const held = new Map(survivors.map((each) => [each, listHeld(each)]))
    swarm.told.state(name, { kind: 'restore', held })
  }
  host.startAs(id)
  swarm.group = new Group(swarm, store, [host])
}

function endGroup({ swarm }: Operator, successor: Host): void {
  swarm.group.depose()
  for (const host of swarm.hosts) host.isShutOut = host !== successor
}
