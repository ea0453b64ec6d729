/** Tests the import of a folder into a volume. `engine/volumes/data/imports.ts` handles the files. */
import { expect, test } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { MINUTE_MS } from '../../lib/clock.ts'
import { FOLDER_LABEL, STACK_LABEL } from '../../lib/docker/labels.ts'
import { emptyStackDeploy } from '../../proto/gen/control.ts'
import type { Node, VolumeSupport } from '../../proto/gen/objects.ts'
import { emptyProductionUpdate } from '../../proto/gen/production.ts'
import { emptyMount } from '../../proto/gen/specs.ts'
import {
  emptyImportedFiles,
  emptyVolumeImport,
  type VolumeImport,
} from '../../proto/gen/volumes.ts'
import { holding, specOf, VolumeSwarm, volumeMount, volumeNode } from '../../test/volume-swarm.ts'

const GIB = 1_024 * MIB
const FOLDER = { volumeLabels: new Map([[FOLDER_LABEL, './data']]) }

function newNode(id: string, support: Partial<VolumeSupport> = {}): Node {
  return volumeNode(id, { mirrors: true, ...support })
}

class Swarm extends VolumeSwarm {
  constructor(nodes = ['n1', 'n2', 'n3'].map((id) => newNode(id))) {
    super({ nodes })
  }

  fill(part: Partial<VolumeImport> = {}, name = 'data'): void {
    this.ask({ kind: 'fill', fill: { ...emptyVolumeImport, ...part } }, name)
  }
}

test('no task starts before all files have arrived, or after their import has failed', () => {
  const swarm = new Swarm()
  swarm.failing.set('import', 'the connection was lost')
  swarm.fill()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  expect(swarm.reasons('db')).toEqual([expect.stringContaining('the import of volume data failed')])

  swarm.failing.clear()
  swarm.held.add('import')
  swarm.fill({ nodeId: 'n2' })
  swarm.pass(MINUTE_MS)
  expect(swarm.running('db')).toEqual([])
  swarm.release('import')
  swarm.pass(MINUTE_MS)
  expect(swarm.where('db')).toEqual(['n2'])
})

test('with production settings, the files go straight into a block file with room for them', () => {
  const swarm = new Swarm()
  const productionUpdate = { ...emptyProductionUpdate, isOn: true }
  swarm.send({ kind: 'productionUpdate', productionUpdate })
  swarm.fill({ files: { ...emptyImportedFiles, bytes: 3 * GIB } })
  swarm.pass(1_000)
  swarm.create('db')
  swarm.pass(MINUTE_MS)

  expect(swarm.answered[0]).toMatchObject({
    kind: 'import',
    wantsBlockFile: true,
    sizeBytes: 9 * GIB,
  })
  expect(swarm.volume().outcomes.map(({ kind }) => kind)).toEqual(['import'])
  expect(swarm.volume().mirror?.link?.isComplete).toBe(true)
  expect(swarm.tasks('db')).toHaveLength(1)
})

test('data is replaced only on request, and is kept aside', () => {
  const swarm = new Swarm()
  swarm.create('db')
  swarm.pass(MINUTE_MS)
  const { nodeId, epoch } = swarm.volume()

  expect(() => swarm.fill()).toThrow('add --replace')
  swarm.fill({ replace: true })
  swarm.pass(MINUTE_MS)

  expect(swarm.volume().copies).toMatchObject([
    { nodeId, epoch, reason: 'diverged', untilMs: undefined },
  ])
  expect(swarm.where('db')).toEqual([nodeId])
})

test('the home suits the services that are to come', () => {
  const swarm = new Swarm()
  swarm.fill({ constraints: ['node.id==n3'] })
  swarm.pass(1_000)
  swarm.fill({ besideNames: ['data'] }, 'beside')
  swarm.fill({}, 'apart')
  swarm.pass(1_000)

  const homes = ['data', 'beside', 'apart'].map((name) => swarm.volume(name).nodeId)
  expect(homes).toEqual(['n3', 'n3', 'n1'])
})

test.each<[string, () => Swarm, Partial<VolumeImport>]>([
  [
    'a volume data without a home',
    () => new Swarm([newNode('n1', holding('data'))]),
    { replace: true },
  ],
  [
    'has room for 1GiB',
    () => new Swarm([newNode('n1', { roomBytes: GIB })]),
    { files: { ...emptyImportedFiles, bytes: 2 * GIB } },
  ],
  ['no node satisfies', () => new Swarm(), { constraints: ['node.id==n9'] }],
  ['needs its node', () => new Swarm(), { files: { ...emptyImportedFiles, folder: '/a' } }],
  [
    'names no folder to replace',
    () => new Swarm(),
    { files: { ...emptyImportedFiles, replacesFolder: true } },
  ],
  [
    'an absolute path',
    () => new Swarm(),
    { nodeId: 'n1', files: { ...emptyImportedFiles, folder: '/a/../b' } },
  ],
])('an import is refused: %s', (message, newSwarm, request) => {
  expect(() => newSwarm().fill(request)).toThrow(message)
})

test('a moved folder does not replace the folder with the same path on another node', () => {
  const swarm = new Swarm()
  const labels = new Map([[STACK_LABEL, 'shop']])
  const mounts = [{ ...emptyMount, type: 'bind', source: '/srv/db', target: '/d' } as const]
  const services = ['n1', 'n2'].map((id) =>
    specOf(`shop_${id}`, {
      mounts,
      task: { placement: { constraints: [`node.id==${id}`] } },
      spec: { annotations: { name: `shop_${id}`, labels } },
    }),
  )
  const stackDeploy = { ...emptyStackDeploy, name: 'shop', services }
  swarm.send({ kind: 'stackDeploy', stackDeploy })
  swarm.pass(MINUTE_MS)
  const files = { ...emptyImportedFiles, folder: '/srv/db', replacesFolder: true }
  swarm.fill({ nodeId: 'n1', files })
  swarm.pass(MINUTE_MS)
  swarm.write([{ kind: 'update', table: 'volumes', object: { ...swarm.volume(), labels } }])

  swarm.send({ kind: 'stackDeploy', stackDeploy })

  const sources = ['shop_n1', 'shop_n2'].map(
    (name) => swarm.service(name).spec?.task?.container?.mounts[0]?.source,
  )
  expect(sources).toEqual(['data', '/srv/db'])
})

test("replicas share a folder's volume also without production settings", () => {
  const swarm = new Swarm()
  swarm.create('web', { replicas: 3, mounts: [volumeMount('data', FOLDER)] })
  swarm.pass(MINUTE_MS)

  expect(swarm.where('web')).toEqual(Array(3).fill(swarm.volume().nodeId))
})

test.each([
  ['/app/data', 1],
  ['/var/lib/postgresql', 0],
])('a service that mounts the folder above a database at %s runs %i task', (target, count) => {
  const swarm = new Swarm()
  const inner = { ...FOLDER, volumeSubpath: 'db', target: '/var/lib/postgresql/data' }
  swarm.create('db', { mounts: [volumeMount('data', inner)] })
  swarm.pass(MINUTE_MS)
  swarm.create('app', { mounts: [volumeMount('data', { ...FOLDER, target })] })
  swarm.pass(MINUTE_MS)

  expect([swarm.running('db').length, swarm.running('app').length]).toEqual([1, count])
})
