/** What happens to the careless operator's hosts, apart from its commands. */
import { hasCompleteMirror } from '../../../manager/model/volumes/mirror-link.ts'
import type { Copy, Snapshot } from '../volumes/disk.ts'
import type { Host } from './host.ts'
import type { Deeds, Operator } from './operator.ts'

/** The last one lasts until the end of the story. */
const AWAY_MS = [5_000, 20_000, 70_000, 70_000, 120_000, 1_000_000] as const
const PROMOTION_MS = 15_000

export const FAULTS: Deeds = {
  reboot: [8, reboot],
  'power cut': [10, (operator) => cutPower(operator, operator.pickHost())],
  'dead daemon': [
    3,
    (operator) => killDaemon(operator, operator.pickHost(), operator.draw(...AWAY_MS)),
  ],
  partition: [6, partition],
  'lost quorum': [5, loseQuorum],
}

export const MIRROR_FAULTS: Deeds = {
  'killed storage daemon': [6, killStorage],
  'power cut of two hosts': [
    3,
    (operator) => {
      for (const host of new Set([operator.pickHost(), operator.pick(operator.swarm.hosts)]))
        cutPower(operator, host)
    },
  ],
}

export const DISK_FAULTS: Deeds = {
  'hung disk': [6, hangDisk],
  'bad sector': [6, breakSector],
  rot: [6, rot],
}

export const CHECKPOINT_FAULTS: Deeds = { 'full disk': [5, fillDisk] }

export const RELEASE_FAULTS: Deeds = {
  'dead repository': [2, closeRepository],
  'jump of the clock': [10, setClock],
}

/** Checkpoints give way to other files, and new ones may find no room for some time. */
export function fillDisk(operator: Operator): void {
  const { swarm, draw } = operator
  fill(operator, draw(operator.pickHost(), operator.pick(swarm.hosts)), draw(0, 0, 0, ...AWAY_MS))
}

/** No checkpoint finds room. A backup may or may not take its place. */
export function fillDisks(operator: Operator): void {
  const fullMs = operator.draw(20_000, 70_000)
  for (const host of operator.swarm.hosts) fill(operator, host, fullMs)
  if (operator.draw(true, false, false)) operator.do('dead repository', closeRepository)
}

function closeRepository(operator: Operator): void {
  const awayMs = operator.draw(...AWAY_MS)
  operator.note(`for ${awayMs} ms`)
  operator.swarm.repositoryDownUntilMs = operator.swarm.schedule.nowMs + awayMs
}

/** The leader's clock jumps in either direction, or is set right again. */
function setClock(operator: Operator): void {
  const host = operator.pick([operator.swarm.group.leader ?? []].flat())
  const offsetMs = operator.draw(0, -20_000, -60_000, -3_600_000, 20_000, 60_000, 3_600_000)
  operator.note(`${host.name} is ${offsetMs} ms ahead`)
  operator.swarm.setClock(host, offsetMs)
}

function fill(operator: Operator, { name, volumes }: Host, fullMs: number): void {
  const { swarm, draw } = operator
  const evicted = volumes.checkpoints.evict(draw(1, 3, Infinity))
  operator.note(`${name} for ${fullMs} ms, without ${evicted.map(({ id }) => id)}`)
  swarm.points.evicted(evicted)
  volumes.disk.fullUntilMs = swarm.schedule.nowMs + fullMs
}

function hangDisk(operator: Operator): void {
  const { name, volumes } = operator.pickHost()
  const hangMs = operator.draw(...AWAY_MS)
  operator.note(`${name} for ${hangMs} ms`)
  volumes.disk.hangsUntilMs = operator.swarm.schedule.nowMs + hangMs
}

/** A block file loses its newest write. Its tasks read that block soon, or never. */
function breakSector(operator: Operator): void {
  const { name, volumes } = operator.pickHost()
  const { disk, links } = volumes
  const file = operator.pick([
    ...disk.list().filter((copy) => copy.hasBlockFile),
    ...disk.listSnapshots().filter(({ isMirror }) => isMirror),
  ])
  operator.note(`${file.name} with epoch ${file.epoch} on ${name}`)
  disk.breakSector(file)
  operator.later(operator.draw(...AWAY_MS), () => links.readAll())
}

function rot(operator: Operator): void {
  const { id, name } = operator.pick(
    [...operator.view.volumes.list()].filter((each) => hasCompleteMirror(each)),
  )
  const [host, file] = operator.pick(listSides(operator, id))
  operator.note(`${name} on ${host.name}`)
  file.isRotten = true
  operator.later(operator.draw(...AWAY_MS), () => scrub(operator, id))
}

/** The scrub finds a block that differs, and the operator follows the advice of `doctor`. */
function scrub(operator: Operator, volumeId: string): void {
  const [[, own] = [], [host, mirror] = []] = listSides(operator, volumeId)
  if (!own || !host || !mirror || Boolean(own.isRotten) === Boolean(mirror.isRotten)) return
  if (mirror.isRotten) {
    host.volumes.links.stopServer(volumeId)
    mirror.isRotten = false
    return
  }
  const { name, epoch } = own
  const action = { kind: 'promote', promote: { nodeId: '', force: true } } as const
  operator.send(
    { kind: 'volumeChange', volumeChange: { name, action, version: undefined } },
    () => {
      const { id } = operator.view.volumes.get(volumeId)?.operation ?? {}
      const rots = operator.swarm.counts.get('rot')
      operator.later(PROMOTION_MS, () => {
        const last = operator.view.volumes.get(volumeId)?.outcomes.at(-1)
        const [[, next] = []] = listSides(operator, volumeId)
        if (last?.id !== id || last?.error !== '' || next === undefined) return
        if (rots !== operator.swarm.counts.get('rot')) return
        operator.swarm.count('promotions that end a rot')
        if (next.isRotten || next.epoch === epoch)
          operator.swarm.violation(`CO2: ${name} has a rotten block after the advised promotion`)
      })
    },
  )
}

/** Returns the home's file and the mirror's, while they are in sync. */
function listSides(
  { swarm, view }: Operator,
  volumeId: string,
): readonly (readonly [Host, Copy | Snapshot])[] {
  const volume = view.volumes.get(volumeId)
  if (volume === undefined || !hasCompleteMirror(volume)) return []
  const [home, other] = [volume.nodeId, volume.mirror?.nodeId].map((id) =>
    swarm.hosts.find(({ nodeId }) => nodeId === id),
  )
  const own = home?.volumes.disk.find({ volumeId, epoch: volume.epoch })
  const mirror = other?.volumes.disk.findMirror(volumeId)
  return home && own && other && mirror
    ? [
        [home, own],
        [other, mirror],
      ]
    : []
}

function killStorage(operator: Operator): void {
  const role = operator.draw('front', 'back', 'server')
  const host = role === 'server' ? operator.pick(operator.swarm.hosts) : operator.pickHost()
  operator.note(`${role} on ${host.name}`)
  host.volumes.links.kill(role)
}

function reboot(operator: Operator): void {
  const host = operator.pickHost()
  const awayMs = operator.draw(...AWAY_MS)
  operator.note(`${host.name} for ${awayMs} ms`)
  host.shutDown(() => operator.swarm.schedule.after(awayMs, () => host.start()))
}

function cutPower(operator: Operator, host: Host): void {
  killDaemon(operator, host, operator.draw(...AWAY_MS), () => host.cutPower())
}

function killDaemon(
  operator: Operator,
  host: Host,
  awayMs: number,
  kill = () => host.kill(),
): void {
  operator.note(`${host.name} for ${awayMs} ms`)
  kill()
  operator.swarm.schedule.after(awayMs, () => host.start())
}

/** Cuts a host off from one other host, or from all. Its clients still reach it. */
function partition(operator: Operator): void {
  const { network, hosts, schedule } = operator.swarm
  const { name } = operator.pickHost()
  const others = hosts.map((host) => host.name).filter((each) => each !== name)
  const cut = operator.draw(others, others, [operator.pick(others)])
  const awayMs = operator.draw(...AWAY_MS)
  operator.note(`${name} from ${cut} for ${awayMs} ms`)
  for (const [from, to] of cut.flatMap((other) => [
    [name, other] as const,
    [other, name] as const,
  ])) {
    network.cut(from, to)
    schedule.after(awayMs, () => network.mend(from, to))
  }
}

/** The managers are away, and a host may lose power just before they return. */
function loseQuorum(operator: Operator): void {
  const { hosts, group } = operator.swarm
  const victim = operator.pickHost()
  const awayMs = operator.draw(8_000, 30_000, 60_000)
  for (const host of hosts)
    if (group.has(host) && host !== victim) killDaemon(operator, host, awayMs)
  if (operator.draw(true, false)) operator.later(awayMs - 1_000, () => cutPower(operator, victim))
}
