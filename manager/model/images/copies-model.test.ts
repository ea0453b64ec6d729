/**
 * Tests the choice of second copies against a simple model. Random swarms lose nodes and get them
 * back. After each change, the test makes the copies that the leader would ask for.
 */
import { expect, test } from 'vitest'
import { newSeededRandom, type Random } from '../../../lib/random.ts'
import { cluster, service, stack, storeWith, task } from '../../../test/build.ts'
import { buildOf, digestOfBuild, holder, userOf } from '../../../test/held-images.ts'
import type { View } from '../../store/view.ts'
import { findImageReader } from '../image-peers.ts'
import { listScarceImages } from './copies.ts'

type Host = {
  readonly id: string
  /** The reason why the host takes no copies. With `off`, it sends none either. */
  readonly flaw: (typeof FLAWS)[number]
  readonly builds: Set<number>
  /** The build that a task on the host is fetching, or 0. */
  readonly fetches: number
  isUp: boolean
}
type Use = (typeof USES)[number]
type Swarm = { readonly hosts: readonly Host[]; readonly uses: ReadonlyMap<number, Use> }

const BUILDS = [1, 2, 3]
const FLAWS = ['none', 'none', 'none', 'full', 'off'] as const
const USES = ['none', 'service', 'rollback', 'stack'] as const

function newSwarm(random: Random): Swarm {
  const uses = new Map(BUILDS.map((build) => [build, USES[random.integer(USES.length)] ?? 'none']))
  const hosts = Array.from({ length: 1 + random.integer(7) }, (_, at) => ({
    id: `${random.integer(2) === 0 ? 'm' : 'w'}${at}`,
    flaw: FLAWS[random.integer(FLAWS.length)] ?? 'none',
    builds: new Set(BUILDS.filter(() => random.integer(4) === 0)),
    fetches: BUILDS[random.integer(15)] ?? 0,
    isUp: true,
  }))
  return { hosts, uses }
}

function imageOf(build: number): string {
  return `shop@${digestOfBuild(build)}`
}

function viewOf({ hosts, uses }: Swarm): View {
  const specsOf = (use: Use) =>
    BUILDS.filter((build) => uses.get(build) === use).flatMap((build) => userOf(build).spec ?? [])
  return storeWith({
    clusters: [cluster()],
    nodes: hosts.map(({ id, flaw, builds, isUp }) =>
      holder(
        id,
        [...builds].map((build) => buildOf(build, { name: '' })),
        {
          status: { state: isUp ? 'ready' : 'down' },
          description: {
            diskFull: flaw === 'full',
            imagePort: flaw === 'off' ? 0 : 2_377,
          },
        },
      ),
    ),
    services: [
      ...specsOf('service').map(({ task }, at) => service({ id: `now${at}`, spec: { task } })),
      ...specsOf('rollback').map((previousSpec, at) => ({
        ...service({ id: `past${at}` }),
        previousSpec,
      })),
    ],
    stacks: [stack({ services: specsOf('stack') })],
    tasks: hosts
      .filter(({ fetches }) => fetches > 0)
      .map(({ id, fetches }) =>
        task({ id, nodeId: id, spec: { container: { image: imageOf(fetches) } } }),
      ),
  }).view()
}

/** Returns the hosts that may take a copy of a build, or undefined if the build needs none. */
function listCandidates({ hosts, uses }: Swarm, build: number): readonly Host[] | undefined {
  if (uses.get(build) === 'none' || !hosts.some(({ builds }) => builds.has(build))) return undefined
  const serving = hosts.filter(({ isUp, flaw }) => isUp && flaw !== 'off')
  const having = serving.filter(({ builds, fetches }) => builds.has(build) || fetches === build)
  if (having.length >= 2) return undefined
  if (having.length === 0) return []
  return serving.filter((host) => host.flaw === 'none' && !having.includes(host))
}

test('each used image gets a second copy if a node can take it, and no third', () => {
  let copies = 0
  for (let seed = 0; seed < 40; seed++) {
    const random = newSeededRandom(seed)
    const swarm = newSwarm(random)
    for (let step = 0; step < 6; step++) {
      const view = viewOf(swarm)
      const scarce = listScarceImages(view)
      for (const build of BUILDS) {
        const where = `seed ${seed}, step ${step}, build ${build}`
        const candidates = listCandidates(swarm, build)
        const found = scarce.find(({ reference }) => reference.digest === digestOfBuild(build))
        const ids = found?.takers.map(({ id }) => id)
        const takers = (candidates ?? []).filter(({ id }) => ids?.includes(id))
        expect(ids?.length, where).toBe(candidates && Math.min(3, candidates.length))
        expect(takers.length, where).toBe(ids?.length ?? 0)
        if (candidates?.some(({ id }) => id.startsWith('m'))) expect(ids?.[0], where).toMatch(/^m/)
        expect(
          swarm.hosts.filter(({ id }) => findImageReader(view, id, imageOf(build)).allowed),
          where,
        ).toEqual(swarm.hosts.filter((host) => takers.includes(host) || host.fetches === build))
        if (takers.length === 0) continue
        takers[random.integer(takers.length)]?.builds.add(build)
        copies += 1
      }
      expect(
        listScarceImages(viewOf(swarm)).flatMap(({ takers }) => takers),
        `seed ${seed}`,
      ).toEqual([])
      const host = swarm.hosts[random.integer(swarm.hosts.length)]
      if (host !== undefined) host.isUp = !host.isUp
    }
  }
  expect(copies).toBeGreaterThan(20)
})
