/** The careless operator's `volume` commands. Each records the data that it asks to give up. */

import { refusal } from '../../../lib/errors.ts'
import { refusesCode } from '../../../manager/model/backups/surviving-code.ts'
import { findNeeded } from '../../../manager/model/clean-up.ts'
import { planRelease } from '../../../manager/volumes/release.ts'
import type { WriteReply } from '../../../proto/gen/control.ts'
import { emptyVolumeSettings } from '../../../proto/gen/specs.ts'
import {
  emptyVolumeImport,
  emptyVolumeRestore,
  type VolumeChange,
} from '../../../proto/gen/volumes.ts'
import type { Host } from './host.ts'
import { listData } from './ledger.ts'
import type { Deeds, Operator } from './operator.ts'
import { BACKUP, drawSettings } from './shop.ts'

export const VOLUME_COMMANDS: Deeds = {
  'volume create': [1, create],
  'volume rm': [3, (operator) => remove(operator, operator.pickHost(), operator.pickName(), true)],
  'volume prune': [3, prune],
  'volume set': [3, set],
  'volume move': [
    5,
    (operator) => change(operator, { kind: 'move', move: { nodeId: pickNodeId(operator) } }),
  ],
  'volume promote': [4, promote],
  'volume backup': [3, backUp],
  'volume restore': [6, restore],
  'volume adopt': [4, adopt],
  'volume cancel': [2, (operator) => change(operator, { kind: 'cancel', cancel: {} })],
  'volume discard': [2, discard],
  'volume forget': [2, forget],
}

export const IMPORT_COMMANDS: Deeds = { 'volume import': [6, fill] }

function change(
  operator: Operator,
  action: VolumeChange['action'],
  name = operator.pickName(),
  then?: (reply: WriteReply) => void,
): void {
  operator.swarm.trace(`$ ${name} ${JSON.stringify(action)}`)
  operator.send({ kind: 'volumeChange', volumeChange: { name, action, version: undefined } }, then)
}

function pickNodeId(operator: Operator): string {
  return operator.pick(operator.view.nodes.list()).id
}

function create(operator: Operator): void {
  const { volumes, name: host } = operator.pick(operator.swarm.hosts.filter(({ isUp }) => isUp))
  const name = operator.pickName()
  if (volumes.disk.findInPlace(name) !== undefined) return
  operator.note(`${name} on ${host}`)
  volumes.create(name, false)
  volumes.noteChange()
}

/**
 * `isMeant` is false if the operator has not named the volume. The node repeats its request while the
 * last backup is under way, and `awaitedId` names that backup.
 */
function remove(
  operator: Operator,
  host: Host,
  name: string,
  isMeant: boolean,
  awaitedId = '',
): void {
  const { swarm, view } = operator
  const { volumes } = host
  const copy = volumes.disk.findInPlace(name)
  if (copy === undefined || volumes.isUsed(copy)) throw refusal('it is missing or in use')
  if (!host.isUp || !host.reaches(swarm.group.leader) || !view.nodes.get(host.nodeId))
    throw refusal('the managers cannot be asked')
  const isHome = volumes.homes.some((home) => home.name === name)
  const wish = { canWait: true, awaitedId }
  const request = isHome || copy.epoch > 0 ? planRelease(view, host.nodeId, name, wish) : undefined
  const isPerNode = [...view.volumes.by('name', name)].some(({ settings }) => settings?.perNode)
  const finish = (): void => {
    swarm.trace(`${host.name} removes ${name}`)
    if (isMeant) swarm.watcher.remove(copy)
    // Without its setting, the other nodes' data is that of unused volumes, which a prune may take.
    if (isMeant && isPerNode && request?.action?.kind === 'forget')
      swarm.watcher.discard(swarm.hosts.flatMap((each) => listData(each, name)))
    if (request?.action?.kind === 'remove') return
    volumes.delete(copy)
    // A standby's snapshots and a mirror lie outside of the volume's folder.
    if (request !== undefined) volumes.keepSnapshots(copy.volumeId, [])
    volumes.noteChange()
  }
  if (request === undefined) finish()
  else
    change(operator, request.action, name, ({ id }) => {
      if (id === '') finish()
      else operator.later(1_000, () => remove(operator, host, name, isMeant, id))
    })
}

function prune(operator: Operator): void {
  const host = operator.pickHost()
  const volumes = host.volumes.disk.listNames()
  const needed = findNeeded(operator.view, host.nodeId, { images: [], volumes }).volumes
  operator.note(host.name)
  const hadHome = (name: string): boolean => !!host.volumes.disk.findInPlace(name)?.epoch
  for (const name of volumes)
    if (!needed.includes(name) && !hadHome(name)) remove(operator, host, name, false)
}

function set(operator: Operator): void {
  const { swarm, draw, random } = operator
  const name = operator.pickName()
  const settings =
    random.integer(12) === 0
      ? { ...emptyVolumeSettings, perNode: true }
      : drawSettings(draw, swarm.hasMirrors)
  change(operator, { kind: 'set', set: settings }, name, () => {
    swarm.told.setMs.set(name, swarm.schedule.nowMs)
    if (settings.perNode) swarm.told.perNode.add(name)
  })
}

function promote(operator: Operator): void {
  const { draw } = operator
  const nodeId = draw('', '', pickNodeId(operator))
  change(operator, { kind: 'promote', promote: { nodeId, force: draw(false, false, true) } })
}

function backUp(operator: Operator): void {
  const settings = operator.draw(
    undefined,
    BACKUP,
    { ...BACKUP, stop: true },
    { ...BACKUP, command: ['dump'] },
  )
  change(operator, { kind: 'backup', backup: { settings, startAgain: false } })
}

function restore(operator: Operator): void {
  const { draw, swarm } = operator
  const name = operator.pickName()
  const restore = {
    ...emptyVolumeRestore,
    sourceName: name,
    destination: BACKUP.destination,
    snapshot: draw(
      '',
      draw('', ...swarm.backups.filter((each) => each.name === name).map(({ id }) => id)),
    ),
    nodeId: draw('', '', pickNodeId(operator)),
    replace: draw(true, true, true, false),
    allowInconsistent: draw(true, false),
    untilWallMs: 0,
  }
  change(operator, { kind: 'restore', restore }, name)
}

function fill(operator: Operator): void {
  const { draw } = operator
  const [nodeId, replace] = [draw('', '', pickNodeId(operator)), draw(true, true, true, false)]
  change(operator, { kind: 'fill', fill: { ...emptyVolumeImport, nodeId, replace } })
}

function adopt(operator: Operator): void {
  const { draw } = operator
  const name = operator.pickName()
  const any = { nodeId: pickNodeId(operator), epoch: 0 }
  const { nodeId, epoch } = draw(any, ...(operator.findVolume(name)?.copies ?? []))
  const empty = epoch === 0 && draw(true, false)
  change(operator, { kind: 'adopt', adopt: { nodeId, empty, epoch: draw(0, epoch) } }, name)
}

/** Accepts the data that has survived a restore with other code. Returns whether there is any. */
export function acceptOtherCode(operator: Operator): boolean {
  const { view } = operator
  const waiting = [...view.volumes.list()].filter((each) => !each.search && refusesCode(view, each))
  for (const { name, nodeId } of waiting)
    operator.do('volume adopt --with other code', () =>
      change(operator, { kind: 'adopt', adopt: { nodeId, empty: false, epoch: 0 } }, name),
    )
  return waiting.length > 0
}

function discard(operator: Operator): void {
  const { draw } = operator
  const name = operator.pickName()
  const volume = operator.findVolume(name)
  const copies = volume?.copies ?? []
  const one = operator.pick(copies)
  const { nodeId, epoch } = draw(
    { nodeId: '', epoch: 0 },
    { nodeId: one.nodeId, epoch: 0 },
    { nodeId: one.nodeId, epoch: one.epoch },
  )
  const meant = copies.filter(
    (each) => (nodeId || each.nodeId) === each.nodeId && (epoch || each.epoch) === each.epoch,
  )
  change(operator, { kind: 'discard', discard: { nodeId, epoch } }, name, () => {
    const id = operator.findVolume(name)?.id ?? ''
    for (const kept of meant) {
      const disk = operator.swarm.findHost(kept.nodeId)?.volumes.disk
      operator.swarm.watcher.discard(disk?.listKept(id, kept) ?? [])
      if (volume) operator.swarm.checkpointWatcher?.discarded(volume, kept.epoch)
    }
  })
}

function forget(operator: Operator): void {
  const { swarm, draw } = operator
  const name = operator.pickName()
  const force = draw(false, true)
  change(operator, { kind: 'forget', forget: { force } }, name, () => {
    swarm.told.state(name, { kind: 'choice' })
    if (force) swarm.watcher.discard(swarm.hosts.flatMap((host) => listData(host, name)))
    // A host that is off deletes its standby when it returns, whatever has become of the home.
    const snapshots = swarm.hosts.flatMap(({ isUp, volumes }) =>
      isUp ? [] : volumes.disk.listSnapshots(),
    )
    swarm.watcher.discard(snapshots.filter((each) => each.name === name))
  })
}
