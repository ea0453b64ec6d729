/** Tests how a volume whose data exists already gets its home. */
import { describe, expect, test } from 'vitest'
import { defined } from '../../lib/assert.ts'
import { HOUR_MS, MINUTE_MS } from '../../lib/clock.ts'
import { emptyNodeCopy, emptyNodeVolume, type Node } from '../../proto/gen/objects.ts'
import { emptySwarmVolume, emptyVolumeOrders } from '../../proto/gen/volumes.ts'
import { service, storeWith, task } from '../../test/build.ts'
import { holding, specOf, VolumeSwarm, volumeNode } from '../../test/volume-swarm.ts'
import { findVolumeRule } from '../model/volumes/placement.ts'

/** Returns a swarm in which each node has a copy of its own. `db` runs on n2, and has left one on n1. */
function withoutHome(
  nodeOf: (id: string) => Node = (id) => volumeNode(id, holding('data')),
): VolumeSwarm {
  const swarm = new VolumeSwarm({ nodes: ['n1', 'n2', 'n3'].map(nodeOf) })
  swarm.set({ perNode: true })
  swarm.create('db')
  swarm.setAvailability('n1', 'drain')
  swarm.setAvailability('n1', 'active')
  expect([swarm.where('db'), swarm.volume().nodeId]).toEqual([['n2'], ''])
  return swarm
}

function giveHome(swarm = withoutHome()): VolumeSwarm {
  swarm.set({})
  return swarm
}

test("the running task's copy is adopted without a restart, and updates stay there", () => {
  const swarm = withoutHome()
  const tasks = swarm.running('db')
  giveHome(swarm).pass(HOUR_MS)
  const adopted = swarm.running('db')

  swarm.create('load', { mounts: [], on: 'n2', replicas: 3 })
  swarm.update('db', { image: 'db:2' })

  expect(adopted).toEqual(tasks)
  expect(swarm.answered[0]).toMatchObject({
    nodeId: 'n2',
    kind: 'claim',
    claim: { mode: 'existing' },
  })
  expect(swarm.running('db')).toMatchObject([{ nodeId: 'n2', replaces: tasks[0]?.id }])
})

test('a failing claim does not stop the running task', () => {
  const swarm = withoutHome()
  const tasks = swarm.running('db')
  swarm.failing.set('claim', 'read-only file system')

  giveHome(swarm).pass(10 * MINUTE_MS)

  expect(swarm.running('db')).toEqual(tasks)
})

test('the copy of the last task is adopted if none runs, even if a helper runs elsewhere', () => {
  const swarm = withoutHome()
  swarm.create('helper', { on: 'n3', mode: 'job' })
  swarm.exit('db')

  giveHome(swarm)

  expect(swarm.volume().nodeId).toBe('n2')
})

describe('without a task that shows which files are in use', () => {
  const LIVE = { ...emptyNodeCopy, kind: 'live', name: 'data', volumeId: 'old', epoch: 2 } as const
  const FOLDERS = {
    empty: holding('data'),
    files: { volumes: [{ ...emptyNodeVolume, name: 'data', hasUnclaimedFiles: true }] },
    forgotten: { ...holding('data'), copies: [LIVE] },
  }
  type Folder = keyof typeof FOLDERS

  function withFolders(n1: Folder, n2: Folder): VolumeSwarm {
    const nodes = [volumeNode('n1', FOLDERS[n1]), volumeNode('n2', FOLDERS[n2]), volumeNode('n3')]
    return new VolumeSwarm({ nodes })
  }

  test.each<[Folder, string | undefined]>([
    ['files', undefined],
    ['forgotten', undefined],
    ['forgotten', 'n1'],
  ])('a user chooses between files and %s, with a constraint for %s', (folder, on) => {
    const swarm = withFolders('files', folder)
    swarm.create('db', { ...(on && { on }) })
    swarm.pass(HOUR_MS)
    expect(swarm.reasons('db')).toEqual([expect.stringContaining('both have files of volume data')])

    swarm.ask({ kind: 'adopt', adopt: { nodeId: 'n1', empty: false, epoch: 0 } })

    expect(swarm.answered[0]).toMatchObject({ nodeId: 'n1', claim: { mode: 'existing' } })
    expect(swarm.where('db')).toEqual(['n1'])
  })

  test.each<Folder>(['files', 'forgotten'])('an empty folder gives way to %s', (folder) => {
    const swarm = withFolders('empty', folder)

    swarm.create('db')

    expect(swarm.where('db')).toEqual(['n2'])
  })

  test('a constraint chooses among the files', () => {
    const swarm = withFolders('files', 'files')
    swarm.create('db', { on: 'n3' })
    expect(swarm.reasons('db')).toEqual([expect.stringContaining('both have files')])

    swarm.update('db', { on: 'n2' })

    expect(swarm.where('db')).toEqual(['n2'])
  })

  test('the files of a global service hold no other service back', () => {
    const swarm = withFolders('files', 'files')
    swarm.create('agent', { mode: 'global' })

    swarm.create('reader')

    expect(swarm.where('reader')).toHaveLength(1)
  })
})

test('the scheduler gives no home to a volume whose copy is not adopted yet', () => {
  const spec = specOf('db')
  const running = task({
    id: 't1',
    serviceId: 'db',
    spec: spec.task,
    nodeId: 'n2',
    status: { state: 'running' },
  })
  const view = storeWith({
    nodes: [volumeNode('n1'), volumeNode('n2')],
    services: [service({ id: 'db', spec })],
    tasks: [running],
    volumes: [
      { ...emptySwarmVolume, id: 'v', name: 'data', users: [{ serviceId: 'db', slot: 0 }] },
    ],
  }).view()

  const rule = findVolumeRule(view, task({ id: 't2', serviceId: 'db', spec: spec.task }))

  expect(rule).toEqual({ kind: 'wait', reason: 'volume data is being set up', isAtWork: true })
})

test('a home that returns soon keeps its task and its volume', () => {
  const swarm = giveHome()
  swarm.turn('n2', 'down')
  swarm.pass(20_000)

  swarm.turn('n2', 'ready')
  swarm.pass(MINUTE_MS)

  expect([swarm.where('db'), swarm.volume().epoch]).toEqual([['n2'], 1])
})

test('the other users come to the home', () => {
  const swarm = withoutHome()
  swarm.create('helper')
  const apart = new Set([...swarm.where('db'), ...swarm.where('helper')])

  const { nodeId } = giveHome(swarm).volume()

  expect([apart.size, swarm.where('db'), swarm.where('helper')]).toEqual([2, [nodeId], [nodeId]])
})

test('a node that cannot manage volumes keeps its tasks, and claims the volume once it can', () => {
  const swarm = giveHome(withoutHome((id) => volumeNode(id, 'none')))
  swarm.update('db', { image: 'db:2' })
  const before = [swarm.where('db'), swarm.orders('n2')]
  const tasks = swarm.running('db')
  expect(() => swarm.move('n3')).toThrow('n2 cannot manage volumes')

  swarm.put(volumeNode('n2', holding('data')))

  expect(before).toEqual([['n2'], emptyVolumeOrders])
  expect([swarm.volume().claim, swarm.running('db')]).toEqual([undefined, tasks])
})

test('a volume loses its home when the node says that it has driver options', () => {
  const swarm = giveHome(withoutHome((id) => volumeNode(id, 'none')))

  swarm.put(
    volumeNode('n2', {
      volumes: [
        {
          name: 'data',
          hasOptions: true,
          hasPlugin: false,
          hasUnclaimedFiles: false,
          database: '',
        },
      ],
    }),
  )
  const orders = swarm.orders('n2')
  swarm.turn('n2', 'down')

  expect([orders, swarm.answered]).toEqual([emptyVolumeOrders, []])
  expect(swarm.where('db')).toEqual(['n1'])
})

test('the first task of an existing volume starts only after the volume has got its snapshots', () => {
  const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', holding('data')), volumeNode('n2')] })
  swarm.held.add('copy')
  swarm.create('db', { settings: { standbys: 1 } })
  const early = swarm.where('db')

  swarm.held.clear()
  swarm.pass(MINUTE_MS)

  expect([early, swarm.where('db'), swarm.view.tasks.size]).toEqual([[], ['n1'], 1])
  expect(swarm.volume().hasSnapshots).toBe(true)
})

test.for(['lacks btrfs', 'fails to copy'])('that task still starts if the home %s', (fault) => {
  const support = { ...holding('data'), btrfs: fault !== 'lacks btrfs' }
  const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', support), volumeNode('n2')] })
  swarm.failing.set('copy', 'no space left')

  swarm.create('db', { settings: { standbys: 1 } })

  expect(swarm.where('db')).toEqual(['n1'])
})

test('no first task waits for the copy of a large volume, whether its own or another', () => {
  const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', holding('data', 'mails'))] })
  swarm.held.add('copy')
  swarm.create('db', { settings: { snapshots: true } })
  swarm.create('mail', { mounts: ['mails'], settings: { snapshots: true } })

  const copy = defined(swarm.orders('n1').orders[0], 'the home copies one volume')
  swarm.finish('n1', copy, { state: 'running', bytes: 5_000_000 })
  swarm.pass(0)

  expect([swarm.where('db'), swarm.where('mail')]).toEqual([['n1'], ['n1']])
})
