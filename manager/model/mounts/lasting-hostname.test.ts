/** Tests that a program finds the files again that it has stored under its host name. */
import { expect, test } from 'vitest'
import { defined } from '../../../lib/assert.ts'
import { MINUTE_MS } from '../../../lib/clock.ts'
import { migrateServices } from '../../../migrations/store/services.ts'
import { emptyMount } from '../../../proto/gen/specs.ts'
import { DEFAULT_UPDATE } from '../../../rules/default-update.ts'
import { getHostname } from '../../../rules/task-template.ts'
import { service, storeWith, task } from '../../../test/build.ts'
import { specOf, VolumeSwarm, type Wanted } from '../../../test/volume-swarm.ts'
import { getLastingHostname } from './lasting-hostname.ts'

const DATA = { ...emptyMount, type: 'volume', source: 'data', target: '/data' } as const
const SOCKET = {
  ...emptyMount,
  type: 'bind',
  source: '/var/run/docker.sock',
  target: '/s',
} as const

function readName(swarm: VolumeSwarm): string {
  swarm.pass(MINUTE_MS)
  const first = swarm.running('mq').find(({ slot }) => slot === 1)
  return getHostname(defined(first, 'the task'), '')
}

test.each<[string, (swarm: VolumeSwarm) => void]>([
  ['a crash', (swarm) => swarm.exit('mq')],
  ['an update', (swarm) => swarm.update('mq', { image: 'v2' })],
  ['a move', (swarm) => swarm.move(swarm.volume().nodeId === 'n1' ? 'n2' : 'n1')],
  ['an update to two replicas', (swarm) => swarm.update('mq', { image: 'v2', replicas: 2 })],
  [
    'a removal',
    (swarm) => {
      swarm.remove('mq')
      swarm.create('mq')
    },
  ],
])('a single replica with a volume keeps its host name through %s', (_, act) => {
  const swarm = new VolumeSwarm()
  swarm.create('mq')
  const [name, [before]] = [readName(swarm), swarm.running('mq')]

  act(swarm)

  expect(readName(swarm)).toBe(name)
  expect(swarm.running('mq').map(({ id }) => id)).not.toContain(before?.id)
})

test.each<[string, Wanted]>([
  ['no data', { mounts: [] }],
  ['several replicas', { replicas: 2 }],
  ['runs as a job', { mode: 'job' }],
  ['start-first', { spec: { update: { ...DEFAULT_UPDATE, order: 'start-first' } } }],
  ["Docker's socket", { task: { container: { mounts: [DATA, SOCKET] } } }],
])('the tasks of a service with %s are named after their ids', (_, wanted) => {
  expect(getLastingHostname({ ...service(), spec: specOf('mq', wanted) }, 1, undefined)).toBe('')
})

test.each<[string, Wanted, string[]]>([
  ['a named volume', {}, []],
  ["an image's volume", { mounts: [] }, ['/data']],
])('an upgrade keeps the name of the last task that has run with %s', (_, wanted, imageVolumes) => {
  const mq = { ...service({ id: 'mq' }), spec: specOf('mq', wanted) }
  const status = { container: { imageVolumes } }
  const tasks = ['older', 'ran-last-of-all', 'waiting'].map((id, at) =>
    task({
      id,
      status: at < 2 ? status : {},
      serviceId: 'mq',
      slot: 1,
      createdClusterMs: at,
      runningClusterMs: at < 2 ? 1 : 0,
    }),
  )

  const [change] = migrateServices(storeWith({ services: [mq], tasks }).view())

  const upgraded = change?.table === 'services' && change.kind === 'update' ? change.object : mq
  expect(getLastingHostname({ ...upgraded, spec: specOf('mq') }, 1, undefined)).toBe('ran-last-of-')
})
