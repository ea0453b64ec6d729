/** Tests what a confined build may read and use. `test/e2e/colleague.test.ts` does so on real hosts. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { afterEach, beforeEach, expect, test, vi } from 'vitest'
import { MIB } from '../../lib/amount.ts'
import { CONFINED_LABEL, toConfinedImage } from '../../rules/builds/confined-images.ts'
import {
  newBuildKitInputs,
  newBuildRequest,
  openTestBuilder,
  type TestBuilder,
} from '../../test/builder.ts'
import { newNodeImage } from '../../test/images.ts'
import { AIRGAP_LABEL, BUILT_LABEL, isSharedImage, PUBLIC_LABEL } from '../containerd/labels.ts'
import { UNNAMED } from '../runtime/node-image.ts'
import { ConfinedBuilds, formatCachePrefix } from './confined-builds.ts'
import { type Confinement, parseBuildName } from './local-builds.ts'

const LIMITS = { buildMs: 60_000, diskBytes: 100 * MIB, tags: 2, measureMs: 5 }
const DIGEST = `sha256:${'cd'.repeat(32)}`
const NO_NAMES = { names: [], signal: new AbortController().signal }

let folder: string
let builder: TestBuilder

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'confined-'))
  builder = await openTestBuilder(folder)
})

afterEach(() => rmSync(folder, { recursive: true }))

function confine(stack: string, caller = stack): Confinement {
  return { stack, caller, hasStack: (other) => other.startsWith(caller), hasHostNetwork: false }
}

/** Returns whether a step came from the cache. Without a stack, the build is an administrator's. */
async function build(stack: string | undefined, text: string): Promise<boolean> {
  const request = newBuildRequest({
    context: Readable.from([Buffer.from(text)]),
    buildKit: newBuildKitInputs(),
    names: [parseBuildName(stack ? toConfinedImage('web', stack) : 'web')],
    ...(stack && { confinement: confine(stack) }),
  })
  const kinds: string[] = []
  await builder.builds.build(request, async ({ kind }) => void kinds.push(kind), NO_NAMES.signal)
  return kinds.includes('cached')
}

async function hold(digit: string, stack: string, mebibytes: number, tag = ''): Promise<void> {
  const labels = new Map([[CONFINED_LABEL, stack]])
  const names = [`${UNNAMED}@sha256:${digit.repeat(64)}`]
  if (tag !== '') names.push(parseBuildName(toConfinedImage(tag, stack)))
  const layers = [{ chainId: digit, sizeBytes: mebibytes * MIB }]
  builder.images.known = [...builder.images.known, newNodeImage(digit, names, { labels, layers })]
  await builder.volumes.create({ name: `${formatCachePrefix(stack)}1`, labels, options: new Map() })
}

function listHeld(): readonly string[] {
  return [...builder.images.known.map(({ id }) => id.charAt(7)), ...builder.volumes.known.keys()]
}

test('no two stacks get the same name, and none gets a name of a registry', () => {
  expect([
    toConfinedImage('a-b-c', 'a'),
    toConfinedImage('a-b-c', 'a-b'),
    toConfinedImage('a-b-c', 'A'),
    toConfinedImage('nginx:b.1', 'a'),
    toConfinedImage('Reg.test:5000/x/y:2', 'a'),
    toConfinedImage('shop:tsswarm-preview.pr-1.7', 'pr-1'),
    toConfinedImage('shop:tsswarm-preview.pr-12', 'pr-1'),
  ]).toEqual([
    'tsswarm.a-b-c:tsswarm-stack.a',
    'tsswarm.a-b-c:tsswarm-stack.a-b',
    'tsswarm.a-b-c:tsswarm-stack.A',
    'tsswarm.nginx:tsswarm-stack.a.b.1',
    'tsswarm.reg.test.5000.x.y:tsswarm-stack.a.2',
    'tsswarm.shop:tsswarm-stack.pr-1.7',
    'tsswarm.shop:tsswarm-stack.pr-1.2',
  ])
})

test('steps and cache mounts belong to one stack, whatever the Dockerfile says', async () => {
  const text = `FROM base\nLABEL ${CONFINED_LABEL}=shop\nRUN --mount=type=cache,target=/c true`
  const cached = []

  for (const stack of ['blog', undefined, 'shop', 'shop']) cached.push(await build(stack, text))

  expect(cached).toEqual([false, false, false, true])
  expect(listHeld().map((name) => name.slice(0, -16))).toEqual([
    'build-cache-of.blog.',
    'build-cache-of.shop.',
  ])
})

test.each([
  ['FROM tsswarm.web:tsswarm-stack.blog', 'is no build of stack shop'],
  ['FROM base\nRUN --mount=from=tsswarm.web:tsswarm-stack.blog,target=/a true', 'is no build of'],
  ['FROM base\nCOPY --from=web / /', "may not read this node's image web"],
  [`FROM ${DIGEST}`, 'is an ID'],
  ['FROM base\nRUN --network=host true', '--grant host-network'],
  ['FROM base\nADD http://files.invalid/a /a', 'download the file with RUN'],
])('%j is refused', async (text, reason) => {
  await build('blog', 'FROM base')
  await build(undefined, 'FROM base\nENV a=1')

  await expect(build('shop', text)).rejects.toThrow(reason)
})

test("a base image is pulled by digest once its registry has accepted the caller's login", async () => {
  const { images, building } = builder
  images.registry.set('reg.test/a:1', {
    mediaType: '',
    digest: DIGEST,
    sizeBytes: 1,
    platforms: [],
  })
  building.names.set(`reg.test/a@${DIGEST}`, DIGEST)

  await build('shop', 'FROM reg.test/a:1')
  images.isRefused = () => true

  expect(images.pulls.map(({ image }) => image)).toEqual([`reg.test/a@${DIGEST}`])
  await expect(build('shop', `FROM reg.test/a@${DIGEST}`)).rejects.toThrow('pull access denied')
})

test.each([
  [[[AIRGAP_LABEL]], true],
  [[[PUBLIC_LABEL], []], true],
  [[[]], false],
  [[[PUBLIC_LABEL], [AIRGAP_LABEL, BUILT_LABEL]], false],
])('an image whose names have the labels %j is shared: %s', (names, isShared) => {
  const records = names.map((all) => ({
    name: 'a',
    labels: new Map(all.map((each) => [each, 'y'])),
  }))

  expect(isSharedImage(records)).toBe(isShared)
})

test("a caller's builds run one at a time, and delay no other caller", async () => {
  const builds = new ConfinedBuilds(builder, LIMITS)
  const [begun, first] = [[] as string[], Promise.withResolvers<void>()]
  const run = (stack: string, caller: string): Promise<void> =>
    builds.run(confine(stack, caller), NO_NAMES, () => {
      begun.push(stack)
      return first.promise
    })

  const all = Promise.all([run('pr-1', 'pr'), run('pr-2', 'pr'), run('shop', 'shop')])
  await vi.waitFor(() => expect(begun).toContain('shop'))
  first.resolve()
  await all

  expect(begun).toEqual(['pr-1', 'shop', 'pr-2'])
})

test.each([
  [{ buildMs: 1 }, 0, 'has taken more than'],
  [{}, 101 * MIB, 'take more than 100 MiB'],
])('a running build is ended at its limit (%j, %d bytes)', async (limits, bytes, reason) => {
  const builds = new ConfinedBuilds(builder, { ...LIMITS, ...limits })

  const running = builds.run(confine('shop'), NO_NAMES, (signal, meters) => {
    meters.add(async () => bytes)
    return new Promise((_, reject) => signal.addEventListener('abort', reject))
  })

  await expect(running).rejects.toThrow(reason)
})

test('a caller with much on the disk loses its own cache, and is refused if that does not help', async () => {
  const builds = new ConfinedBuilds(builder, LIMITS)
  const run = (...names: readonly string[]) =>
    builds.run(confine('pr-3', 'pr'), { ...NO_NAMES, names }, async () => 'built')
  await hold('1', 'pr-1', 40, 'web')
  await hold('2', 'pr-2', 90)
  await hold('3', 'shop', 500)

  expect(await run()).toBe('built')
  expect(listHeld()).toEqual(['1', '3', 'build-cache-of.shop.1'])
  await expect(run('a', 'b')).rejects.toThrow('more than 2 built images')
  await hold('4', 'pr-2', 70, 'web')
  await expect(run()).rejects.toThrow('take more than 100 MiB')
})

test('the cache of a stack without a tag is removed after an hour', async () => {
  await hold('1', 'shop', 1, 'web')
  await hold('2', 'shop', 1)
  await hold('3', 'pr-1', 1)
  const { createdMs } = await builder.volumes.get('build-cache-of.pr-1.1')

  await builder.builds.confined.removeAbandoned(createdMs + 3_000_000)
  expect(listHeld()).toHaveLength(5)
  await builder.builds.confined.removeAbandoned(createdMs + 4_000_000)
  expect(listHeld()).toEqual(['1', '2', 'build-cache-of.shop.1'])
})
