/** Tests that a service stays on the host whose folder has its files. */
import { expect, test } from 'vitest'
import { STACK_LABEL } from '../../../lib/docker/labels.ts'
import { emptyMount, type Mount } from '../../../proto/gen/specs.ts'
import { listNow } from '../../../test/problems.ts'
import { VolumeSwarm, type Wanted } from '../../../test/volume-swarm.ts'
import { USES_MAX } from '../../folder-uses.ts'
import { listTiedServices } from './host-folders.ts'

function bind(source: string, readOnly = false): Mount {
  return { ...emptyMount, type: 'bind', source, target: '/files', readOnly }
}

const FOLDER: Wanted = { mounts: [bind('/srv/shop')] }

/** Starts the service on n3, which the scheduler would not choose. */
function start(wanted: Wanted = FOLDER): VolumeSwarm {
  const swarm = new VolumeSwarm()
  swarm.create('web', { ...wanted, on: 'n3' })
  swarm.update('web', wanted)
  swarm.create('load', { mounts: [], replicas: 5, on: 'n3' })
  return swarm
}

test.each<[string, (swarm: VolumeSwarm) => void]>([
  ['a crash', (swarm) => swarm.exit('web')],
  ['an update', (swarm) => swarm.update('web', { ...FOLDER, image: 'db:2' })],
  ['a new path', (swarm) => swarm.update('web', { mounts: [bind('/srv/other')] })],
  [
    'scaling to 0',
    (swarm) => {
      swarm.update('web', { ...FOLDER, replicas: 0 })
      swarm.pass(600_000)
      swarm.update('web', FOLDER)
    },
  ],
  [
    'its removal',
    (swarm) => {
      swarm.remove('web')
      swarm.pass(600_000)
      swarm.changeLeader()
      swarm.create('web', FOLDER)
    },
  ],
])('a service is on the same host after %s', (_, change) => {
  const swarm = start()
  change(swarm)
  swarm.pass(120_000)

  expect(swarm.where('web')).toEqual(['n3'])
})

test('a service waits for a host that is down, and says what to do', () => {
  const swarm = start()
  swarm.turn('n3', 'down')
  swarm.pass(600_000)
  const [reasons, problems] = [swarm.reasons('web'), listNow(swarm.view, swarm.wallMs)]
  swarm.turn('n3', 'ready')
  swarm.pass(120_000)

  expect(reasons).toEqual([
    'its files in /srv/shop are on n3, which is not ready: start that node, or, to run it elsewhere, copy the files there and add the constraint node.hostname==NODE',
  ])
  expect(JSON.stringify(problems)).toContain('its files in /srv/shop are on n3')
  expect(swarm.where('web')).toEqual(['n3'])
})

test('a drain stops the service until its host is active again', () => {
  const swarm = start()
  const tied = listTiedServices(swarm.view, 'n3')
  swarm.accepting('/srv/shop').setAvailability('n3', 'drain')
  swarm.pass(60_000)
  const drained = [swarm.where('web'), swarm.reasons('web')]
  swarm.setAvailability('n3', 'active')
  swarm.pass(10_000)

  expect(tied).toMatchObject([{ service: { id: swarm.service('web').id }, paths: ['/srv/shop'] }])
  expect(drained).toEqual([[], [expect.stringContaining('has the availability drain')]])
  expect(swarm.where('web')).toEqual(['n3'])
})

test('a constraint moves the service, which then stays on its new host', () => {
  const swarm = start()
  swarm.update('web', { ...FOLDER, on: 'n2' })
  swarm.pass(120_000)
  swarm.remove('web')
  swarm.pass(120_000)
  swarm.create('web', FOLDER)

  expect([swarm.where('web'), swarm.getNode('n3').folderUses]).toEqual([['n2'], []])
})

test.each<[string, Wanted]>([
  ['a system path', { mounts: [bind('/var/run/docker.sock')] }],
  ['a folder that it only reads', { mounts: [bind('/srv/shop', true)] }],
  ['a folder for each task', { mounts: [bind('/srv/{{.Task.ID}}')] }],
])('%s ties no service', (_, wanted) => {
  const swarm = start(wanted)
  swarm.turn('n3', 'down')
  swarm.pass(120_000)

  expect(swarm.where('web')).toHaveLength(1)
})

test('replicas, jobs and readers of the stack join the host of their folder', () => {
  const swarm = new VolumeSwarm()
  const inStack = (name: string): NonNullable<Wanted['spec']> => ({
    annotations: { name, labels: new Map([[STACK_LABEL, 's']]) },
  })
  swarm.createAll({
    proxy: { mounts: [bind('/srv/shop/uploads', true)], spec: inStack('proxy') },
    web: { ...FOLDER, replicas: 3, spec: inStack('web') },
    job: { mounts: [bind('/srv/shop/')], mode: 'job' },
  })
  const nodes = ['proxy', 'web', 'job'].flatMap((name) => swarm.where(name))

  expect([nodes.length, new Set(nodes).size]).toEqual([5, 1])
})

test.each<Wanted>([{ replicas: 3, task: { placement: { maxReplicas: 1 } } }, { mode: 'global' }])(
  'tasks that are meant for several hosts run there: %j',
  (wanted) => {
    const swarm = new VolumeSwarm()
    swarm.create('web', { ...FOLDER, ...wanted })
    const before = swarm.where('web')
    swarm.update('web', { ...FOLDER, ...wanted, image: 'db:2' })
    swarm.pass(300_000)

    expect([new Set(before).size, swarm.where('web')]).toEqual([3, before])
  },
)

test("a volume does not leave the host of its service's folder", () => {
  const swarm = start({ mounts: ['data', bind('/srv/shop')] })

  expect(() => swarm.move('n1')).toThrow('its files in /srv/shop are on n3')
})

test('a node forgets removed services before its list grows too long', () => {
  const swarm = start()
  const old = Array.from({ length: USES_MAX - 1 }, (_, at) => ({
    service: `old${at}`,
    paths: [],
    slots: [1],
  }))
  const node = swarm.getNode('n3')
  swarm.put({ ...node, folderUses: [...node.folderUses, ...old] })
  swarm.create('new', FOLDER)
  const names = swarm.getNode('n3').folderUses.map(({ service }) => service)

  expect([names.length, names[0], names[1], names.at(-1)]).toEqual([USES_MAX, 'web', 'old1', 'new'])
})
