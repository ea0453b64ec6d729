/** Tests which images and volumes a node's clean-up must spare. */
import { expect, test } from 'vitest'
import type { Service } from '../../proto/gen/objects.ts'
import { emptyMount } from '../../proto/gen/specs.ts'
import { node, type Part, service, storeWith } from '../../test/build.ts'
import { findNeeded } from './clean-up.ts'

const [OLD = '', NEW = ''] = ['a', 'b'].map((digit) => `sha256:${digit.repeat(64)}`)
const IMAGES = [
  { name: `unnamed@${OLD}`, digest: OLD },
  { name: 'docker.io/library/app:latest', digest: NEW },
]
const VOLUMES = ['cache', 'cache-h1', 'cache-h2', 'db-1', 'db-12', 'db-x', 'db-']
const STOPPED = { kind: 'replicated', replicated: { replicas: 0 } } as const

function needed(part: Part<Service>): ReturnType<typeof findNeeded> {
  const view = storeWith({ nodes: [node({ id: 'h1' })], services: [service(part)] }).view()
  return findNeeded(view, 'h1', { images: IMAGES, volumes: VOLUMES })
}

test.each([
  ['app', ['docker.io/library/app:latest']],
  [`app:latest@${OLD}`, [`unnamed@${OLD}`]],
  ['app:2', []],
])('a service without tasks that names %s needs %j, also for a rollback', (image, names) => {
  const spec = { mode: STOPPED, task: { container: { image } } }

  expect(needed({ spec }).images).toEqual(names)
  expect(needed({ previousSpec: spec }).images).toEqual(names)
})

test.each([
  ['cache', ['cache']],
  ['cache-{{.Node.Hostname}}', ['cache-h1']],
  ['db-{{.Task.Slot}}', ['db-1', 'db-12']],
  ['db-{{.Nothing}}', []],
])('a service without tasks that mounts %s needs %j', (source, names) => {
  const mounts = [{ ...emptyMount, type: 'volume', source } as const]

  expect(needed({ spec: { mode: STOPPED, task: { container: { mounts } } } }).volumes).toEqual(
    names,
  )
})

test('a node may not ask about too many names, or after its removal', () => {
  const view = storeWith({ nodes: [node({ id: 'h1' })] }).view()
  const volumes = Array.from({ length: 1_001 }, String)

  expect(() => findNeeded(view, 'h1', { images: [], volumes })).toThrow('at most 1000')
  expect(() => findNeeded(view, 'h2', { images: [], volumes: [] })).toThrow('not part of the swarm')
})

test('a service needs the build to which its large folder was added', () => {
  const labels = new Map([['tsswarm.build', `fingerprint app:latest@${OLD}`]])
  const spec = { annotations: { labels }, task: { container: { image: 'app-files' } } }

  expect(needed({ spec }).images).toEqual([`unnamed@${OLD}`])
})
