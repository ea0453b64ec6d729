/**
 * Tests image pulls from registries. Debian's docker-registry runs on a loopback address, with and
 * without a password. In some tests, a proxy in front of it interrupts downloads, requires tokens
 * or acts as a mirror.
 */
import { randomBytes } from 'node:crypto'
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { buildImage, busyboxLayer, imageFile, pushImage } from '../../deploy/quickstart/image.ts'
import {
  type ImageHost,
  type Meddle,
  newImage,
  openImageHost,
  REGISTRY_USER,
} from './image-host.ts'

const PASSWORD = REGISTRY_USER.password
const basic = `Basic ${Buffer.from(`user:${PASSWORD}`).toString('base64')}`
const forever = new AbortController().signal
let host: ImageHost
let open: string
let locked: string

beforeAll(async () => {
  host = await openImageHost()
  const htpasswd = join(host.folder, 'htpasswd')
  writeFileSync(htpasswd, REGISTRY_USER.htpasswd)
  const extra = `auth: {htpasswd: {realm: locked, path: ${htpasswd}}}`
  open = (await host.startRegistry('open')).address
  locked = (await host.startRegistry('locked', extra)).address
})

afterAll(() => host.close())

const startFront = (meddle: Meddle): Promise<string> => host.startFront(open, meddle)

const auth = (value: unknown): string => Buffer.from(JSON.stringify(value)).toString('base64url')

test('an image is pulled by tag and by digest, and a moved tag is pulled again', async () => {
  const first = newImage('app:1', 'first')
  await pushImage(`http://${open}`, first)

  expect(await host.runOnce(`${open}/app:1`)).toBe('first')
  expect(await host.runOnce(`${open}/app:1@${first.manifest.digest}`)).toBe('first')
  await pushImage(`http://${open}`, newImage('app:1', 'second'))

  expect(await host.runOnce(`${open}/app:1`)).toBe('second')
  expect(await host.runOnce(`${open}/app@${first.manifest.digest}`)).toBe('first')
})

test('an image that the registry does not have is refused by name', async () => {
  await expect(host.runOnce(`${open}/app:none`)).rejects.toThrow(
    `no such image: ${open}/app:none: manifest unknown`,
  )
})

test('a private registry gets the service’s credentials', async () => {
  await pushImage(`http://${locked}`, newImage('private:1', 'for users'), basic)
  const image = `${locked}/private:1`
  const wrong = auth({ username: 'user', password: 'wrong' })

  await expect(host.runOnce(image)).rejects.toThrow(`pull access denied for ${locked}/private`)
  await expect(host.runOnce(image, { registryAuth: wrong })).rejects.toThrow('pull access denied')
  const registryAuth = auth({ username: 'user', password: PASSWORD, serveraddress: locked })

  expect(await host.runOnce(image, { registryAuth })).toBe('for users')
})

test('one token is requested with the credentials and used for all requests', async () => {
  await pushImage(`http://${open}`, newImage('tokens:1', 'by token'))
  const asked: string[] = []
  const front = await startFront((request, response) => {
    const url = new URL(request.url ?? '', 'http://x')
    if (url.pathname === '/token') {
      asked.push(`${request.headers.authorization} ${url.search}`)
      response.end(JSON.stringify({ token: 'T1', expires_in: 300 }))
      return 'answered'
    }
    if (request.headers.authorization === 'Bearer T1') return Infinity
    const realm = `http://${request.headers.host}/token`
    response.writeHead(401, {
      'www-authenticate': `Bearer realm="${realm}",service="s",scope="repository:tokens:pull"`,
    })
    response.end()
    return 'answered'
  })

  const registryAuth = auth({ username: 'user', password: PASSWORD })
  expect(await host.runOnce(`${front}/tokens:1`, { registryAuth })).toBe('by token')

  expect(new Set(asked)).toEqual(new Set([`${basic} ?service=s&scope=repository%3Atokens%3Apull`]))
})

test('an interrupted download continues, also after a restart', async () => {
  const noise = randomBytes(3 << 20)
  const image = buildImage({
    name: 'large:1',
    layers: [busyboxLayer(), [imageFile('noise', noise), imageFile('content', 'whole')]],
    config: { Cmd: ['cat', '/content'] },
  })
  await pushImage(`http://${open}`, image)
  const ranges: string[] = []
  let isBroken = true
  const front = await startFront((request, response) => {
    if (!(request.url ?? '').includes('/blobs/')) return Infinity
    if (request.headers.range !== undefined) ranges.push(request.headers.range)
    if (!isBroken) return Infinity
    if (ranges.length < 2) return 1_200_000
    response.writeHead(404).end()
    return 'answered'
  })

  await expect(host.runOnce(`${front}/large:1`)).rejects.toThrow('no such image')
  isBroken = false
  const before = ranges.length
  expect(await host.runOnce(`${front}/large:1`)).toBe('whole')

  expect(before).toBeGreaterThanOrEqual(2)
  const offsets = ranges.map((range) => Number(/^bytes=(\d+)-$/.exec(range)?.[1]))
  expect(Math.min(...offsets)).toBeGreaterThan(0)
  expect(ranges.length).toBeGreaterThan(before)
})

test('a blob with a wrong digest is refused, and downloaded again next time', async () => {
  await pushImage(`http://${open}`, newImage('forged:1', 'true content'))
  let isForging = true
  const front = await startFront((request, response) => {
    if (!isForging || !(request.url ?? '').includes('/blobs/')) return Infinity
    void fetch(`http://${open}${request.url ?? ''}`).then(async (answer) => {
      const body = Buffer.from(await answer.arrayBuffer())
      body[body.length - 1] = (body.at(-1) ?? 0) ^ 1
      response.end(body)
    })
    return 'answered'
  })
  const forged = await host.runOnce(`${front}/forged:1`).catch((error: unknown) => String(error))
  isForging = false

  expect(forged).toContain('does not match its digest')
  expect(await host.runOnce(`${front}/forged:1`)).toBe('true content')
})

test('a stored image is used when its registry is unreachable', async () => {
  await pushImage(`http://${open}`, newImage('kept:1', 'kept'))
  let isAway = false
  const front = await startFront((_, response) => {
    if (!isAway) return Infinity
    response.destroy()
    return 'answered'
  })
  await host.runOnce(`${front}/kept:1`)
  isAway = true

  expect(await host.runOnce(`${front}/kept:1`)).toBe('kept')
  await expect(host.runOnce(`${front}/never:1`)).rejects.toThrow(`cannot reach http`)
})

test('a mirror is tried first, without credentials, and then the registry', async () => {
  await pushImage(`http://${open}`, newImage('mirrored:1', 'from the mirror'))
  await pushImage(`http://${open}`, newImage('direct:1', 'direct'))
  const seen: string[] = []
  const mirror = await startFront((request, response) => {
    seen.push(`${request.headers.authorization ?? 'nobody'} ${request.url}`)
    if (!(request.url ?? '').includes('direct')) return Infinity
    response.writeHead(500).end()
    return 'answered'
  })
  const mirrors = new Map([
    ['registry.invalid', [`http://${mirror}`]],
    [open, [`http://${mirror}`]],
  ])
  const registryAuth = auth({ username: 'user', password: PASSWORD })

  const mirrored = await host.runOnce('registry.invalid/mirrored:1', { registryAuth }, { mirrors })

  expect(mirrored).toBe('from the mirror')
  expect(await host.runOnce(`${open}/direct:1`, {}, { mirrors })).toBe('direct')
  expect(seen.every((line) => line.startsWith('nobody '))).toBe(true)
})

test('several tasks with the same image share one pull', async () => {
  await pushImage(`http://${open}`, newImage('shared:1', 'shared'))
  const blobs: string[] = []
  const front = await startFront((request) => {
    if ((request.url ?? '').includes('/blobs/')) blobs.push(request.url ?? '')
    return Infinity
  })

  await host.withRuntime({}, async (runtime) => {
    const tasks = Array.from({ length: 8 }, () => host.newTask(`${front}/shared:1`))
    await Promise.all(tasks.map((task) => runtime.prepare(task, forever)))
    await Promise.all(tasks.map((task) => runtime.remove(task.id)))
  })

  expect(new Set(blobs).size).toBe(blobs.length)
})

test('a pull without waiting tasks is cancelled, and completes when it is repeated', async () => {
  await pushImage(`http://${open}`, newImage('left:1', 'left'))
  const waiting = Promise.withResolvers<void>()
  let isSlow = true
  const front = await startFront((request) => {
    if (!isSlow || !(request.url ?? '').includes('/blobs/')) return Infinity
    waiting.resolve()
    return 'answered'
  })
  const leaving = new AbortController()

  await host.withRuntime({}, async (runtime) => {
    const task = host.newTask(`${front}/left:1`)
    const prepared = runtime.prepare(task, leaving.signal)
    await waiting.promise
    leaving.abort()
    await expect(prepared).rejects.toThrow('no longer wanted')
    isSlow = false
    await runtime.prepare(task, forever)
    await runtime.remove(task.id)
  })
})

test('an image that is too large when unpacked is refused and removed', async () => {
  const image = buildImage({
    name: 'bomb:1',
    layers: [busyboxLayer(), [imageFile('zeros', Buffer.alloc(64 << 20))]],
    config: { Cmd: ['true'] },
  })
  await pushImage(`http://${open}`, image)

  const limits = { imageLimits: { unpackedBytesMax: 8 << 20 } }
  await expect(host.runOnce(`${open}/bomb:1`, {}, limits)).rejects.toThrow(
    `is larger than ${8 << 20} bytes when unpacked`,
  )
  await expect(
    host.runOnce(`${open}/bomb:1`, {}, { imageLimits: { freeBytesMin: 2 ** 52 } }),
  ).rejects.toThrow(`no space left for ${open}/bomb:1`)

  expect(existsSync(host.world.paths.containerdRoot)).toBe(true)
  expect(await host.ctr('snapshots', 'list')).not.toMatch(/unpack-.*Active/)
})
