/** Tests that a service's image is pinned to its tag's current digest. */
import { afterEach, beforeEach, expect, test } from 'vitest'
import { SwarmError } from '../../lib/errors.ts'
import { at, listAt, parseJson } from '../../lib/json/json.ts'
import { CliSwarm, runCli } from '../../test/cli-world.ts'

const CONTAINER = ['Spec', 'TaskTemplate', 'ContainerSpec']
const PLATFORM = { os: 'linux', architecture: 'amd64', variant: '' }
let swarm: CliSwarm

beforeEach(async () => {
  swarm = await CliSwarm.start()
})

afterEach(() => swarm.close())

/**
 * Makes the mock registry return a digest for the image. The digest consists of `digit`, repeated
 * 64 times.
 */
function know(image: string, digit: string): string {
  const digest = `sha256:${digit.repeat(64)}`
  const platforms = [
    PLATFORM,
    { ...PLATFORM, architecture: 'arm', variant: 'v7' },
    { ...PLATFORM, os: 'unknown', architecture: 'unknown' },
  ]
  const found = { mediaType: 'application/vnd.oci.image.index.v1+json', digest, sizeBytes: 1 }
  swarm.backend.images.registry.set(image, { ...found, platforms })
  return digest
}

async function inspect(...path: readonly string[]): Promise<unknown> {
  const [service] = listAt(parseJson((await swarm.run('service', 'inspect', 'web')).out))
  return at(service, ...path)
}

test('create pins the image, and update does if it sets one', async () => {
  const first = know('img', 'a')
  await swarm.run('service', 'create', '-d', '--name', 'web', 'img')

  expect(await inspect(...CONTAINER, 'Image')).toBe(`img:latest@${first}`)
  expect(await inspect('Spec', 'TaskTemplate', 'Placement', 'Platforms')).toEqual([
    { Architecture: 'amd64', OS: 'linux' },
    { OS: 'linux' },
  ])
  const second = know('img', 'b')
  await swarm.run('service', 'update', '-d', '--env-add', 'A=1', 'web')
  expect(await inspect(...CONTAINER, 'Image')).toBe(`img:latest@${first}`)
  await swarm.run('service', 'update', '-d', '--image', 'img', 'web')
  expect(await inspect(...CONTAINER, 'Image')).toBe(`img:latest@${second}`)
})

test('an unknown image stays unpinned with a warning, without the old platforms', async () => {
  know('img', 'a')
  await swarm.run('service', 'create', '-d', '--name', 'web', 'img')
  const unknown = new SwarmError('not-found', 'no such image: img:2: manifest unknown')
  swarm.backend.images.registry.set('img:2', unknown)

  const { code, err } = await swarm.run('service', 'update', '-d', '--image', 'img:2', 'web')

  expect(code).toBe(0)
  expect(err).toContain('image img:2 is not pinned to a digest')
  expect(err).toContain('manifest unknown')
  expect(await inspect(...CONTAINER, 'Image')).toBe('img:2')
  expect(await inspect('Spec', 'TaskTemplate', 'Placement', 'Platforms')).toBeUndefined()
})

test('without a daemon there is one error, and no warning about the digest', async () => {
  const { code, err } = await runCli('unix:///nowhere/x.sock', ['service', 'create', 'nginx:1.27'])

  expect(code).toBe(1)
  expect(err).toMatch(/^cannot connect to the tsswarm daemon .*\n$/)
})

test('--no-resolve-image sends no request', async () => {
  know('img', 'a')
  await swarm.run('service', 'create', '-d', '--name', 'web', '--no-resolve-image', 'img')

  expect(await inspect(...CONTAINER, 'Image')).toBe('img')
})
