/** Tests which moves of a node's volumes run side by side, and which wait for their turn. */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { emptyResources } from '../../proto/gen/types.ts'
import type { VolumeOrder, VolumeReport } from '../../proto/gen/volumes.ts'
import { VolumeSwarm, volumeNode, type Wanted } from '../../test/volume-swarm.ts'

const GIB = 1_024 * MIB
const MIRRORED = { mirrors: 1, sizeBytes: 2 * GIB }

/** Twelve tasks run on n1, each with a volume of its own. n2 joins afterwards. */
class Swarm extends VolumeSwarm {
  readonly #usedBytes: number

  constructor(wanted: Wanted, roomsGib: readonly (number | undefined)[] = [], usedBytes = MIB) {
    const nodes = [0, 1].map((at) => {
      const gib = roomsGib[at]
      return volumeNode(`n${at + 1}`, { mirrors: true, roomBytes: gib && gib * GIB })
    })
    super({ nodes })
    this.#usedBytes = usedBytes
    this.setMemory('n1', 12)
    this.setMemory('n2', 12)
    this.setAvailability('n2', 'pause')
    this.create('db', { mounts: ['data-{{.Task.Slot}}'], replicas: 12, ...wanted })
    this.setAvailability('n2', 'active')
    this.pass(MINUTE_MS)
  }

  override finish(nodeId: string, order: VolumeOrder, said: Partial<VolumeReport> = {}): void {
    super.finish(nodeId, order, { usedBytes: this.#usedBytes, ...said })
  }

  setMemory(id: string, gib: number): void {
    const node = this.getNode(id)
    const resources = { ...emptyResources, memoryBytes: gib * GIB }
    this.put({ ...node, description: node.description && { ...node.description, resources } })
  }

  count(phase: string): number {
    return [...this.view.volumes.by('phase', phase)].length
  }
}

test('a drain switches the sides of all mirrored volumes at once', () => {
  const swarm = new Swarm({ settings: MIRRORED })
  swarm.held.add('copy')

  swarm.setAvailability('n1', 'drain')

  expect(swarm.count('finishing')).toBe(12)
  swarm.release()
  expect(swarm.where('db')).toEqual(Array(12).fill('n2'))
})

test('all volumes of a dead home fail over at once', () => {
  const swarm = new Swarm({ settings: MIRRORED })
  swarm.held.add('promote')

  swarm.turn('n1', 'down')

  expect(swarm.orders('n2').orders.filter(({ kind }) => kind === 'promote')).toHaveLength(12)
})

test('switches keep to the disruption budget', () => {
  const disruptionBudget = { maxUnavailable: 2 }
  const swarm = new Swarm({ settings: MIRRORED, spec: { disruptionBudget } })
  const running = new Set<number>()
  swarm.watch = () => void running.add(swarm.running('db').length)

  swarm.setAvailability('n1', 'drain')
  swarm.pass(10 * MINUTE_MS)

  expect([Math.min(...running), swarm.where('db')]).toEqual([10, Array(12).fill('n2')])
})

test('switches bring no more tasks to a node than fit there', () => {
  const resources = { reservations: { memoryBytes: GIB } }
  const swarm = new Swarm({ settings: MIRRORED, task: { resources } })
  swarm.setMemory('n2', 5)

  swarm.setAvailability('n1', 'drain')
  swarm.pass(MINUTE_MS)

  expect([...swarm.view.volumes.by('home', 'n2')]).toHaveLength(5)
  expect(swarm.running('db')).toHaveLength(12)
})

test.each([
  [13, 12, ''],
  [5, 4, 'the tasks do not fit on n2 beside those of volume dump, which waits to move there'],
])('a move that waits for a job keeps only its room of %i GiB', (gib, moved, why) => {
  const task = { resources: { reservations: { memoryBytes: GIB } } }
  const swarm = new Swarm({ task })
  swarm.setMemory('n1', 13)
  swarm.setAvailability('n2', 'pause')
  swarm.create('dump', { mode: 'job', mounts: ['dump'], task })
  swarm.setAvailability('n2', 'active')
  swarm.setMemory('n2', gib)
  swarm.move('n2', 'dump')

  swarm.update('db', { mounts: ['data-{{.Task.Slot}}'], replicas: 12, task, on: 'n2' })
  swarm.pass(20_000)

  const staying = [...swarm.view.volumes.by('home', 'n1')].filter(({ name }) => name !== 'dump')
  expect(swarm.volume('dump').hindrance).toBe('the job dump must end first')
  expect(staying.map(({ hindrance }) => hindrance)).toEqual(
    Array(12 - moved).fill(`it cannot move, because ${why}`),
  )
})

test.each([
  ['small volumes', [100, 100], MIB, 6],
  ['volumes of 300 MiB', [100, 100], 300 * MIB, 3],
  ['large volumes', [100, 100], GIB, 1],
  ['a home with little room', [7, 100], MIB, 3],
  ['a mirror with little room', [100, 5], MIB, 2],
  ['nodes that report no room', [], MIB, 1],
])('the right number of first mirrors begins at once for %s', (_, roomsGib, usedBytes, count) => {
  const swarm = new Swarm({}, roomsGib, usedBytes)
  swarm.held.add('copy')

  for (let slot = 1; slot <= 12; slot++) swarm.set(MIRRORED, `data-${slot}`)

  expect(swarm.count('preparing')).toBe(count)
  swarm.release()
  swarm.pass(MINUTE_MS)
  expect([...swarm.view.volumes.list()].every(({ mirror }) => mirror?.link?.isComplete)).toBe(true)
})
