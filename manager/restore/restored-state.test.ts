/** Restores swarms on the new host `new`, and runs the real control loops on the result. */

import { describe, expect, test } from 'vitest'
import { DAY_MS, HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyDestinationSpec } from '../../proto/gen/notify.ts'
import { emptyNodeCopy, type Node, type NodeCopy } from '../../proto/gen/objects.ts'
import { emptyRouting, emptyRoutingSpec } from '../../proto/gen/routes.ts'
import { emptyServiceDependency, type VolumeSettings } from '../../proto/gen/specs.ts'
import { emptyPortConfig } from '../../proto/gen/types.ts'
import { emptyVolumeRestore } from '../../proto/gen/volumes.ts'
import { NEWEST_SNAPSHOT } from '../../rules/volume-settings.ts'
import { cluster, node, type Part } from '../../test/build.ts'
import {
  backupTo,
  holding,
  VolumeSwarm,
  volumeMount,
  volumeNode,
  type Wanted,
} from '../../test/volume-swarm.ts'
import { getCluster } from '../ca/ca.ts'
import { identifySwarm } from '../model/notify/swarm-name.ts'
import { findFloating } from '../model/routes/floating.ts'
import { getState } from '../model/task.ts'
import { listVolumeProblems } from '../model/volumes/problems.ts'
import { findFloatingProblems } from '../problems/routing/floating.ts'
import { type Forecast, forecastRestore } from './forecast.ts'
import { sortOldNodes } from './old-nodes.ts'
import { listRestoreChanges } from './restored-state.ts'

const SAVED: Partial<VolumeSettings> = { backup: backupTo({ everyMs: HOUR_MS, stop: true }) }

/** Returns a swarm whose service `db` has its volume `data` on n1. */
function withDatabase(
  wanted: Wanted = { settings: SAVED },
  swarm = new VolumeSwarm(),
): VolumeSwarm {
  for (const id of ['n2', 'n3']) swarm.setAvailability(id, 'pause')
  swarm.create('db', wanted)
  for (const id of ['n2', 'n3']) swarm.setAvailability(id, 'active')
  swarm.pass(MINUTE_MS)
  return swarm
}

function restore(
  swarm: VolumeSwarm,
  survivors: readonly string[] = [],
  part: Part<Node> = {},
): Forecast {
  const { description } = volumeNode('new')
  const given = node({ id: 'new', ...part, description: { ...description, ...part.description } })
  const old = sortOldNodes(swarm.view, given, survivors)
  const host = { ...given, id: old.self?.id ?? given.id }
  const { view, wallMs } = swarm
  const forecast = forecastRestore(view, { host, old, wallMs, missingImages: [] })
  swarm.answered.length = 0
  swarm.changeLeader()
  swarm.write(listRestoreChanges(view, host, old, wallMs))
  swarm.pass(0)
  return forecast
}

function count(swarm: VolumeSwarm, kind: string): number {
  return swarm.answered.filter((order) => order.kind === kind).length
}

describe('a volume whose home is lost', () => {
  test('gets its latest backup before its task starts, and no fence is waited for', () => {
    const swarm = withDatabase({ settings: SAVED, task: { disconnect: { stopAfterMs: 10_000 } } })
    swarm.held.add('restore')

    const forecast = restore(swarm)
    swarm.pass(6_000)

    expect(swarm.reasons('db')).toEqual(['volume data waits for its data'])
    expect(swarm.orders('new').orders).toMatchObject([
      { kind: 'restore', snapshot: '', sourceName: 'data' },
    ])
    swarm.release()
    expect(swarm.where('db')).toEqual(['new'])
    expect(forecast.volumes).toMatchObject([{ fate: 'backup' }])
    expect(forecast.services).toMatchObject([{ text: 'starts when its data is back' }])
  })

  test('never starts empty without a backup, even in a swarm that did not wait for volumes', () => {
    const swarm = withDatabase({}, new VolumeSwarm({ clusters: [cluster({ rootCa: {} })] }))

    const forecast = restore(swarm)
    swarm.pass(3 * DAY_MS)

    expect(swarm.reasons('db')).toEqual([expect.stringContaining('lives on n1, which is down')])
    expect(forecast.services).toMatchObject([{ text: 'waits for the data of volume data' }])
    expect(forecast.warnings).toEqual([])
  })

  test('waits for its backup even if it had no home yet when the swarm was saved', () => {
    const swarm = new VolumeSwarm()
    for (const id of ['n1', 'n2', 'n3']) swarm.setAvailability(id, 'pause')
    swarm.create('db', { settings: SAVED })
    swarm.failing.set('restore', 'no backup')

    restore(swarm)
    swarm.pass(HOUR_MS)
    expect([swarm.where('db'), swarm.volume().nodeId]).toEqual([[], ''])

    swarm.ask({ kind: 'adopt', adopt: { nodeId: 'new', empty: true, epoch: 0 } })
    expect(swarm.where('db')).toEqual(['new'])
  })

  test('has its node refuse files that were changing, and the forecast says so', () => {
    const swarm = withDatabase({ settings: { backup: backupTo({ command: ['dump'] }) } })
    swarm.held.add('restore')

    const forecast = restore(swarm)
    swarm.pass(6_000)

    const terms = { allowsLive: false, assumesLive: true }
    expect(swarm.orders('new').orders).toMatchObject([{ kind: 'restore', terms }])
    expect(forecast.volumes).toMatchObject([
      { text: expect.stringContaining('--allow-inconsistent') },
    ])
  })

  test('is tried again with growing pauses, until the cause is gone', () => {
    const swarm = withDatabase()
    swarm.failing.set('restore', 'no mount')

    restore(swarm)
    swarm.pass(2 * MINUTE_MS)

    expect(count(swarm, 'restore')).toBe(5)
    expect(swarm.reasons('db')).toEqual([
      expect.stringContaining('will be repeated: new: no mount'),
    ])
    swarm.failing.clear()
    swarm.pass(10 * MINUTE_MS)
    expect(swarm.where('db')).toEqual(['new'])
  })

  test.each(['cancels', 'asks for another backup'])('is left alone once a user %s', (deed) => {
    const swarm = withDatabase()
    swarm.failing.set('restore', 'no mount')
    if (deed === 'cancels') swarm.held.add('restore')
    restore(swarm)
    const older = { ...emptyVolumeRestore, sourceName: 'data', snapshot: 'abcd', replace: true }

    swarm.ask(
      deed === 'cancels' ? { kind: 'cancel', cancel: {} } : { kind: 'restore', restore: older },
    )
    swarm.failing.clear()
    swarm.release()
    swarm.pass(HOUR_MS)

    expect(swarm.volume()).toMatchObject({ nodeId: 'n1', isRestoreDue: false })
  })

  test('is restored once a node fits its constraints', () => {
    const placement = { constraints: ['node.labels.disk==ssd'] }
    const labels = new Map([['disk', 'ssd']])
    const labelled = (id: string): Node =>
      node({ ...volumeNode(id), spec: { annotations: { labels } } })
    const swarm = new VolumeSwarm({ nodes: [labelled('n1')] })
    swarm.create('db', { settings: SAVED, task: { placement } })

    const forecast = restore(swarm)
    swarm.pass(MINUTE_MS)

    expect(forecast.services[0]?.text).toBe('waits for a node that fits node.labels.disk==ssd')
    expect(swarm.volume().hindrance).toContain('the constraints of service db exclude new')
    swarm.put(labelled('later'))
    expect(swarm.where('db')).toEqual(['later'])
  })

  test('stays at its home if that returns first, and keeps the home as a copy otherwise', () => {
    const [early, late] = [withDatabase(), withDatabase()]
    early.held.add('restore')

    for (const swarm of [early, late]) {
      restore(swarm)
      swarm.turn('n1', 'ready')
      swarm.pass(MINUTE_MS)
    }

    expect(early.where('db')).toEqual(['n1'])
    expect(late.where('db')).toEqual(['new'])
    expect(late.volume().copies).toMatchObject([{ nodeId: 'n1', reason: 'diverged', epoch: 1 }])
  })

  test('switches to the newest copy of a standby that survives', () => {
    const swarm = withDatabase({ settings: { ...SAVED, standbys: 1 } })
    const standby = swarm.volume().standbys[0]?.nodeId ?? ''

    expect(restore(swarm, [standby]).volumes).toMatchObject([{ fate: 'standby' }])
    swarm.pass(HOUR_MS)
    swarm.turn(standby, 'ready')

    expect(swarm.answered[0]).toMatchObject({ kind: 'promote', snapshot: NEWEST_SNAPSHOT })
    expect([swarm.where('db'), count(swarm, 'restore')]).toEqual([[standby], 0])
  })

  test('shares its new home with the other volumes of its task', () => {
    const swarm = withDatabase({ settings: SAVED, mounts: ['data', 'wal'] })

    restore(swarm)
    swarm.pass(MINUTE_MS)

    expect([swarm.where('db'), count(swarm, 'restore')]).toEqual([['new'], 2])
  })
})

test('a survivor keeps its volume and its old copies, and no order from before is carried out', () => {
  const swarm = withDatabase()
  swarm.move('n2')
  swarm.held.add('copy')
  swarm.move('n3')
  const { epoch } = swarm.volume()

  const forecast = restore(swarm, ['*'])
  swarm.pass(HOUR_MS)
  for (const id of ['n1', 'n2', 'n3']) swarm.turn(id, 'ready')
  swarm.release()
  swarm.pass(MINUTE_MS)

  expect(forecast.services).toMatchObject([{ text: 'starts when n2 is back' }])
  expect(swarm.where('db')).toEqual(['n2'])
  expect(swarm.volume()).toMatchObject({ epoch, copies: [{ nodeId: 'n1', untilMs: undefined }] })
  expect(new Set(swarm.answered.map(({ kind }) => kind))).toEqual(new Set(['measure']))
})

test('the scheduled backups of volumes rest until an administrator resumes them', () => {
  const swarm = withDatabase()
  restore(swarm)
  swarm.pass(3 * HOUR_MS)
  const listAdvice = (): readonly string[] =>
    listVolumeProblems(swarm.view, swarm.volume(), swarm.wallMs).map(({ advice }) => advice)
  expect(count(swarm, 'backup')).toBe(0)
  expect(listAdvice()).toContainEqual(expect.stringContaining('backup resume'))

  const update = {
    settings: undefined,
    resume: true,
    version: getCluster(swarm.view).meta?.version ?? 0,
  }
  swarm.send({
    kind: 'backupScheduleChange',
    backupScheduleChange: { body: { kind: 'update', update } },
  })

  expect(count(swarm, 'backup')).toBe(1)
  expect(listAdvice()).not.toContainEqual(expect.stringContaining('backup resume'))
})

test('notifications are paused, and the forecast says so', () => {
  const swarm = new VolumeSwarm()
  const add = { ...emptyDestinationSpec, name: 'chat', url: 'https://chat.example/a' }
  swarm.send({ kind: 'notifyChange', notifyChange: { body: { kind: 'add', add } } })

  expect(restore(swarm).warnings.join()).toContain('tsswarm notify resume')
  expect([...swarm.view.destinations.list()]).toMatchObject([{ isPaused: true }])
})

test('the forecast says that later guards end, if the swarm has something to guard', () => {
  const ports = [
    { ...emptyPortConfig, targetPort: 80, publishedPort: 8080, publishMode: 'host' as const },
  ]

  const warnings = [{}, { spec: { endpoint: { ports } } }].map((wanted) =>
    restore(withDatabase(wanted)).warnings.join(),
  )

  expect(warnings.map((text) => text.includes('add again each guard'))).toEqual([false, true])
})

test('messages name the restore until the backups are resumed', () => {
  const swarm = new VolumeSwarm()
  restore(swarm)
  expect(identifySwarm(swarm.view).name).toMatch(/, restored on \w+/)

  const version = getCluster(swarm.view).meta?.version ?? 0
  const update = { settings: undefined, resume: true, version }
  swarm.send({
    kind: 'backupScheduleChange',
    backupScheduleChange: { body: { kind: 'update', update } },
  })

  expect(identifySwarm(swarm.view).name).not.toContain('restored')
})

test('a service waits for its database, a completed job stays done, and others start', () => {
  const swarm = withDatabase()
  const dependencies = [{ ...emptyServiceDependency, service: 'db' }]
  swarm.createAll({
    web: { mounts: [], spec: { dependencies } },
    once: { mounts: [], task: { restart: { condition: 'none' } } },
    job: { mounts: [], mode: 'job' },
    agent: { mounts: ['cache', volumeMount('/srv', { type: 'bind' })], mode: 'global' },
  })
  swarm.exit('job', 'complete')
  swarm.held.add('restore')

  const { warnings } = restore(swarm)
  swarm.pass(MINUTE_MS)

  expect(['web', 'once', 'agent'].map((name) => swarm.where(name))).toEqual([[], ['new'], ['new']])
  expect(swarm.tasks('job').map(getState)).toEqual(['complete'])
  expect(warnings[0]).toMatch(/no backups.*: \/srv, cache$/)
  swarm.release()
  swarm.pass(MINUTE_MS)
  expect(swarm.where('web')).toEqual(['new'])
})

describe('the new host', () => {
  const asN1 = {
    description: {
      hostname: 'n1',
      volumeSupport: { ...holding('data'), restic: true, copies: [] },
    },
  }

  test('is the only member, in an epoch that no survivor has seen', () => {
    const member = { raftId: 7, nodeId: 'n1' }
    const swarm = new VolumeSwarm({
      nodes: [node({ id: 'n1', member, spec: { role: 'manager' } })],
    })

    restore(swarm)

    expect(swarm.getNode('n1')).toMatchObject({ member: undefined, status: { state: 'down' } })
    expect(getCluster(swarm.view).epoch).toBeGreaterThan(1_000_000)
  })

  test('replaces a lost node of its name, and goes on with that node’s files', () => {
    const swarm = withDatabase({ settings: SAVED, on: 'n1' })
    const labels = new Map([['disk', 'ssd']])
    swarm.put(node({ ...swarm.getNode('n1'), spec: { annotations: { labels } } }))

    const live = { ...emptyNodeCopy, kind: 'live', volumeId: swarm.volume().id, epoch: 1 } as const
    const { description } = volumeNode('n1', { ...holding('data'), copies: [live] })
    const { volumes } = restore(swarm, [], { description: { ...description } })
    swarm.pass(MINUTE_MS)

    expect(volumes).toMatchObject([{ text: 'uses its files on this host' }])
    expect(swarm.getNode('new').spec?.annotations?.labels).toEqual(labels)
    expect([...getCluster(swarm.view).revoked.keys()]).toEqual(['n1'])
    expect(swarm.where('db')).toEqual(['new'])
    expect(swarm.answered[0]).toMatchObject({ kind: 'claim', claim: { fromEpoch: 1 } })
  })

  function restoreWithCopies(...listed: readonly Pick<NodeCopy, 'kind' | 'epoch'>[]) {
    const swarm = withDatabase({ settings: { ...SAVED, standbys: 1 }, on: 'n1' })
    const volumeId = swarm.volume().id
    const copies = listed.map((each) => ({ ...emptyNodeCopy, ...each, volumeId }))
    const { description } = volumeNode('n1', { copies })
    const { volumes } = restore(swarm, [], { description: { ...description } })
    swarm.pass(MINUTE_MS)
    return { swarm, text: volumes[0]?.text }
  }

  test.each([1, 2])('uses its standby of epoch %i, and the forecast says so', (epoch) => {
    const { swarm, text } = restoreWithCopies({ kind: 'standby', epoch })

    expect(swarm.volume().outcomes[0]).toMatchObject({ kind: 'promote', error: '' })
    expect(text).toBe('switches to its standby on this host, which may lack the last writes')
  })

  test('names the copy that it keeps beside its standby', () => {
    const { swarm, text } = restoreWithCopies(
      { kind: 'kept', epoch: 1 },
      { kind: 'standby', epoch: 2 },
    )

    expect(swarm.volume().outcomes[0]).toMatchObject({ kind: 'promote', cause: 'newer-copy' })
    expect(text).toMatch(/standby on this host.*copy 1 is kept/)
  })

  test('with only a kept copy asks for a choice, and the forecast says so', () => {
    const { swarm, text } = restoreWithCopies({ kind: 'kept', epoch: 1 })

    expect(swarm.volume().hindrance).toContain('has an earlier copy')
    expect(text).toMatch(/^waits for your choice.*copy 1/)
  })

  test('is a survivor only if it has both its name and its address', () => {
    const [same, other] = [withDatabase(), withDatabase()]
    const task = same.running('db')

    restore(same, ['n1'], { ...asN1, status: { addr: same.getNode('n1').status?.addr ?? '' } })
    restore(other, ['n1'], { ...asN1, status: { addr: '192.0.2.9' } })

    expect([same.view.nodes.size, same.running('db')]).toEqual([3, task])
    expect([other.view.nodes.size, other.running('db')]).toEqual([4, []])
  })

  test('refuses a survivor that the backup does not know', () => {
    expect(() => restore(new VolumeSwarm(), ['n9'])).toThrow('no node "n9": name one of n1, n2, n3')
  })
})

test('a restored swarm leaves the floating address to the original, and remembers it', () => {
  const swarm = new VolumeSwarm()
  const spec = { ...emptyRoutingSpec, floatingAddress: '192.0.2.9', floatingHook: '/my hook' }
  swarm.write([{ kind: 'create', table: 'routings', object: { ...emptyRouting, id: 'r', spec } }])

  restore(swarm)

  expect(findFloating(swarm.view)).toBeUndefined()
  expect(findFloatingProblems(swarm).map(({ fix }) => fix)).toEqual([
    expect.stringContaining("--floating-address 192.0.2.9 --floating-hook '/my hook'"),
  ])
})
