/** The careless operator's commands for nodes and daemons. */
import { SwarmError } from '../../../lib/errors.ts'
import { getRootCa } from '../../../manager/ca/ca.ts'
import { emptyCaller, emptyCertificateIssue } from '../../../proto/gen/control.ts'
import type { NodeSpec } from '../../../proto/gen/specs.ts'
import type { Host } from './host.ts'
import type { Deeds, Operator } from './operator.ts'
import { EXPIRES_WALL_MS } from './swarm.ts'

export const NODE_COMMANDS: Deeds = {
  'node update': [4, setAvailability],
  'node promote': [
    1,
    (operator) => editNode(operator, operator.pickHost().nodeId, { role: 'manager' }),
  ],
  'node demote': [
    1,
    (operator) => editNode(operator, operator.pickHost().nodeId, { role: 'worker' }),
  ],
  'node rm': [2, remove],
  'swarm leave': [1, leave],
  'swarm join': [3, (operator) => join(operator, operator.pick(listOutsiders(operator)))],
  'swarm reconnect': [1, reconnect],
  daemon: [4, restartDaemon],
  upgrade: [2, (operator) => upgrade(operator, operator.swarm.hosts)],
}

export function editNode(operator: Operator, id: string, change: Partial<NodeSpec>): void {
  const { meta, spec } = operator.view.nodes.get(id) ?? {}
  operator.swarm.trace(`$ ${id} ${JSON.stringify(change)}`)
  operator.send({
    kind: 'nodeUpdate',
    nodeUpdate: { id, version: meta?.version ?? 0, spec: spec && { ...spec, ...change } },
  })
}

export function listOutsiders({ swarm, view }: Operator): readonly Host[] {
  return swarm.hosts.filter(({ isJoined, nodeId }) => !isJoined || !view.nodes.get(nodeId))
}

/** Joins a host as a new node, with all that is on its disk. A removed node must leave first. */
export function join(operator: Operator, host: Host): void {
  const { swarm, view } = operator
  if (host.isJoined) {
    host.leave(() => join(operator, host))
    return
  }
  const nodeId = `${host.name}n${Math.floor(swarm.schedule.nowMs)}`
  const certificateIssue = {
    ...emptyCertificateIssue,
    token: getRootCa(view).workerToken,
    nodeId,
    certificatePem: 'certificate',
    expiresMs: EXPIRES_WALL_MS,
  }
  const start = (reply: unknown): void => {
    if (reply instanceof SwarmError || host.isJoined) return
    swarm.count('swarm join')
    host.startAs(nodeId)
  }
  swarm.group.write({ kind: 'certificateIssue', certificateIssue }, start, { caller: emptyCaller })
}

function setAvailability(operator: Operator): void {
  const { draw } = operator
  const { nodeId } = operator.pickHost()
  editNode(operator, nodeId, {
    availability: draw('drain', 'drain', 'pause'),
    drainDeadlineMs: draw(undefined, 0, 20_000),
  })
  operator.later(draw(2_000, 30_000, 90_000), () =>
    editNode(operator, nodeId, { availability: 'active' }),
  )
}

function remove(operator: Operator): void {
  const id = operator.draw(operator.pickHost().nodeId, operator.pick(operator.view.nodes.list()).id)
  operator.swarm.trace(`$ ${id}`)
  operator.send({ kind: 'nodeRemove', nodeRemove: { id, force: operator.draw(false, true) } }, () =>
    operator.swarm.told.givesUp(id),
  )
}

function leave(operator: Operator): void {
  const { hosts, group } = operator.swarm
  const host = operator.pick(hosts.filter((each) => !group.has(each)))
  operator.note(host.name)
  host.leave(() => undefined)
}

function reconnect(operator: Operator): void {
  const host = operator.pickHost()
  operator.note(host.name)
  host.reconnect()
}

function restartDaemon(operator: Operator): void {
  const host = operator.pickHost()
  const awayMs = operator.draw(2_000, 30_000, 130_000)
  operator.note(`${host.name} for ${awayMs} ms`)
  host.stopDaemon(() => operator.swarm.schedule.after(awayMs, () => host.start()))
}

/** Restarts the daemons one after the other. */
function upgrade(operator: Operator, [host, ...rest]: readonly Host[]): void {
  if (host === undefined) return
  const awayMs = operator.draw(2_000, 14_000, 30_000)
  operator.note(host.name)
  operator.later(awayMs + 5_000, () => upgrade(operator, rest))
  host.stopDaemon(() => operator.swarm.schedule.after(awayMs, () => host.start()))
}
