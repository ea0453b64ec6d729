/** Tests which writes the managers refuse because they would lose data, and which they let pass. */
import { describe, expect, test } from 'vitest'
import { MINUTE_MS } from '../lib/clock.ts'
import { emptyVolumeOrder } from '../proto/gen/volumes.ts'
import { REBOOT_LABEL } from '../rules/node-reports.ts'
import { CheckpointSwarm } from '../test/checkpoint-swarm.ts'
import { holding, VolumeSwarm, volumeMount, volumeNode } from '../test/volume-swarm.ts'
import { listRevisions } from './model/stacks.ts'

const FLAG = /--accept-loss data$/
const OTHER = { mounts: [volumeMount('other', { target: '/data' })] }

function withDatabase(swarm = new VolumeSwarm(), wanted = {}): VolumeSwarm {
  swarm.create('db', wanted)
  swarm.pass(MINUTE_MS)
  return swarm
}

function withoutRsync(): VolumeSwarm {
  return new VolumeSwarm({ nodes: [volumeNode('n1'), volumeNode('n2', { rsync: false })] })
}

function crash(swarm: VolumeSwarm, name: string, image: string): void {
  for (let crashes = 0; crashes < 20; crashes++) {
    if (swarm.running(name)[0]?.spec?.container?.image === image) swarm.exit(name)
    swarm.pass(6_000)
  }
}

function describeRun(swarm: VolumeSwarm, name: string): string {
  const { image, mounts } = swarm.service(name).spec?.task?.container ?? {}
  return [image, ...(mounts ?? []).map(({ source }) => source)].join(' ')
}

describe('an automatic rollback', () => {
  const shop = (db = {}) => ({ db, web: { mounts: [] } })

  test.each(['shop_db', 'shop_web'])(
    'returns to the volume that a deployment has left, if %s fails',
    (name) => {
      const swarm = new CheckpointSwarm().open(shop())

      swarm.accepting('data').deploy('v2', shop(OTHER))
      crash(swarm, name, 'v2')

      expect(describeRun(swarm, 'shop_db')).toBe('v1 data')
    },
  )

  test('returns a single service to the volume that its update has left', () => {
    const swarm = new CheckpointSwarm().open()

    swarm.accepting('data').updateImage('v2', 'db', OTHER)
    crash(swarm, 'shop_db', 'v2')

    expect(describeRun(swarm, 'shop_db')).toBe('v1 data')
  })

  test('leaves a service on a volume that an earlier deployment has put into use', () => {
    const swarm = new CheckpointSwarm().open(shop())
    const moved = { ...OTHER, image: 'v1' }
    swarm.accepting('data').deploy('v1', shop(moved))
    swarm.pass(2_000)

    swarm.deploy('v3', shop(moved))
    crash(swarm, 'shop_web', 'v3')

    expect(['shop_db', 'shop_web'].map((name) => describeRun(swarm, name))).toEqual([
      'v1 other',
      'v1',
    ])
    const failed = listRevisions(swarm.view, 'shop').find(({ revision }) => revision === 3)
    expect(failed?.verification?.notes).toContainEqual(
      expect.stringContaining('shop_db keeps its version, or else shop_db would swap volume other'),
    )
  })

  test('does not begin with an empty volume in place of the one that was left', () => {
    const swarm = new CheckpointSwarm().open()
    swarm.accepting('data').updateImage('v2', 'db', OTHER)
    swarm.pass(1_000)

    swarm.ask({ kind: 'forget', forget: { force: true } })
    crash(swarm, 'shop_db', 'v2')

    expect(describeRun(swarm, 'shop_db')).toBe('v2 other')
  })
})

describe('a drain', () => {
  test('is refused if a volume would keep its task from moving', () => {
    const swarm = withDatabase(withoutRsync())

    expect(() => swarm.setAvailability('n1', 'drain')).toThrow(
      /would stop db: volume data cannot move, because n2 lacks rsync.*--accept-loss data$/,
    )
  })

  test.each([
    ['is pinned to the node', { on: 'n1' }],
    ['has no task', { replicas: 0 }],
  ])('passes if the service %s', (_case, wanted) => {
    const swarm = withDatabase(withoutRsync())
    swarm.update('db', wanted)
    swarm.pass(MINUTE_MS)

    swarm.setAvailability('n1', 'drain')

    expect(swarm.getNode('n1').spec?.availability).toBe('drain')
  })

  test('for a reboot passes, because the reboot watches it', () => {
    const swarm = withDatabase(withoutRsync())
    const { spec: old, meta } = swarm.getNode('n1')
    const annotations = { name: '', labels: new Map([[REBOOT_LABEL, 'x']]) }
    const spec = old && { ...old, annotations, availability: 'drain' as const }

    swarm.send({ kind: 'nodeUpdate', nodeUpdate: { id: 'n1', version: meta?.version ?? 0, spec } })

    expect(swarm.getNode('n1').spec?.availability).toBe('drain')
  })
})

describe('the removal of a node', () => {
  test.each([
    ['the only copy', {}],
    ['the newest writes', { settings: { standbys: 1 } }],
  ])('is refused if it has %s of an unused volume', (what, wanted) => {
    const swarm = withDatabase(undefined, wanted)
    swarm.remove('db')
    swarm.turn('n1', 'down')

    expect(() => swarm.removeNode('n1')).toThrow(`n1 has ${what} of volume data`)
  })

  test('is refused for a volume that only this node has reported', () => {
    const swarm = new VolumeSwarm({ nodes: [volumeNode('n1', holding('data')), volumeNode('n2')] })

    expect(() => swarm.removeNode('n1')).toThrow(FLAG)
  })

  test('passes if another node has a complete mirror', () => {
    const swarm = new CheckpointSwarm().protect().open()

    swarm.removeNode('n1')

    expect(swarm.view.nodes.get('n1')).toBeUndefined()
  })
})

test('a folder of the host keeps its node from a drain and a removal', () => {
  const mounts = [volumeMount('/srv/db', { type: 'bind' })]
  const swarm = withDatabase(undefined, { mounts })
  const [node = ''] = swarm.where('db')

  expect(() => swarm.setAvailability(node, 'drain')).toThrow(
    /would stop db.* --accept-loss .srv.db$/,
  )
  expect(() => swarm.removeNode(node)).toThrow(/without its files.* --accept-loss .srv.db$/)
})

test('a switch to a copy that lacks writes needs the flag, or one that says the same', () => {
  const swarm = withDatabase(undefined, { settings: { standbys: 1 } })
  swarm.turn('n1', 'down')
  const promote = (force: boolean) => swarm.ask({ kind: 'promote', promote: { nodeId: '', force } })

  expect(() => promote(false)).toThrow(FLAG)
  expect(promote(true).id).not.toBe('')
})

test('copies that differ keep the home from a drain, and both nodes from a removal', () => {
  const swarm = new CheckpointSwarm().protect().open()
  const finding = { lostCheckpointIds: [], copiesDiffer: true }
  swarm.finish('n2', { ...emptyVolumeOrder, volumeId: swarm.volume().id }, { finding })

  expect(() => swarm.setAvailability('n1', 'drain')).toThrow('copies of volume data differ')
  for (const id of ['n1', 'n2']) expect(() => swarm.removeNode(id)).toThrow(FLAG)
})
