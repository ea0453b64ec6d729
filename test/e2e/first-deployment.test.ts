/**
 * Deploys a usual Compose file to three hosts with production settings, and then as a preview. A
 * healthy stack must raise no alarm anywhere. The tests build on each other.
 */
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { mustTsswarm, tsswarm } from '../../deploy/quickstart/cluster.ts'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import { type Cluster, IMAGE, openCluster } from './cluster.ts'
import { type S3Server, startS3Server } from './s3-server.ts'

const SLOW = { timeout: 240_000, interval: 2_000 }
const LONG = { timeout: 600_000 }
const HOOK_PORT = 14_076
const FILE = `
services:
  web:
    build: ./web
    command: [httpd, -f, -p, '3000']
    stop_grace_period: 1s
    volumes: [uploads:/uploads]
    depends_on: [db]
  worker:
    image: ${IMAGE}
    command: [sleep, 1d]
    stop_grace_period: 1s
    volumes: [uploads:/uploads]
  db:
    image: ${IMAGE}
    command: [sh, -c, 'echo $WHO >>/data/rows; exec httpd -f -p 5432']
    stop_grace_period: 1s
    ports: ['127.0.0.1:5432:5432']
    volumes: [data:/data]
networks:
  default: { name: backend }
volumes:
  uploads:
  data: { name: shop-data }
`

const messages: string[] = []
const hook = createServer(async (request, reply) => {
  messages.push(await text(request))
  reply.end()
})
let cluster: Cluster
let s3: S3Server

const pathOf = (name: string): string => join(cluster.state.place.folder, 'shop', name)
const run = (line: string): Promise<string> => mustTsswarm(cluster.host(1), ...line.split(' '))

function deploy(words: string, file = FILE): ReturnType<typeof tsswarm> {
  writeFileSync(pathOf('compose.yaml'), file)
  const args = ['stack', 'deploy', '-f', pathOf('compose.yaml'), ...words.split(' ')]
  return tsswarm(cluster.host(1), args, { WHO: args.at(-1) ?? '' })
}

beforeAll(async () => {
  cluster = await openCluster(22, { hosts: 3, managers: 3 })
  const address = uplinkAddressOf(cluster.state.place.net)
  s3 = await startS3Server({ address })
  await once(hook.listen(HOOK_PORT, address), 'listening')
  mkdirSync(pathOf('web'), { recursive: true })
  writeFileSync(pathOf('web/Dockerfile'), `FROM ${IMAGE}\nENV VERSION=1\n`)
  writeFileSync(pathOf('keys'), s3.credentials)
  await run(
    `swarm update --production --yes --backup-to ${s3.repository} --credentials-file ${pathOf('keys')}`,
  )
  await run(`notify add hook http://${address}:${HOOK_PORT}/ --type webhook`)
}, LONG.timeout)

afterAll(async () => {
  hook.close()
  await s3?.stop()
  cluster.close()
})

test('a healthy first deployment says what it reserves, and raises no alarm', LONG, async () => {
  const { exitCode, stderr } = await deploy('shop')

  expect([exitCode, stderr]).toEqual([0, expect.not.stringMatching(/warning|not of the swarm/)])
  expect(stderr).toMatch(/2 volumes will reserve .* on h\d \(room for .*, which fits/)
  const readTable = async (): Promise<unknown> =>
    cluster.call(cluster.host(1), 'GET', '/tsswarm/v1/protection')
  await expect.poll(readTable, SLOW).toMatchObject({ Pending: [] })
  const doctor = await tsswarm(cluster.host(1), ['doctor'])
  expect(doctor.stdout).not.toMatch(/(?:problem|warning) .*(?:shop|volume)/i)
  expect(doctor.stdout).toMatch(/no problem\n$/)
  expect(messages.filter((each) => /"Kind":"problem"/.test(each) && /shop/.test(each))).toEqual([])
})

test('a mistyped volume is refused', async () => {
  const { exitCode, stderr } = await deploy('shop', FILE.replace('shop-data', 'shop-dta'))

  expect([exitCode, stderr]).toEqual([1, expect.stringContaining('--accept-loss shop-data')])
})

test('the same file serves a preview, which takes its data and its image along', LONG, async () => {
  const { exitCode, stderr } = await deploy('--expires 1h shop-pr-1')
  expect([exitCode, stderr]).toEqual([0, expect.not.stringContaining('warning')])
  const readRows = (stack: string): Promise<string> => run(`task exec ${stack}_db.1 cat /data/rows`)

  expect([await readRows('shop'), await readRows('shop-pr-1')]).toEqual(['shop\n', 'shop-pr-1\n'])
  expect(await run('image ls')).toContain('tsswarm-preview.shop-pr-1')
  await run('stack expire shop-pr-1')

  await expect.poll(() => run('image ls'), { timeout: 40_000 }).not.toContain('tsswarm-preview')
  expect(await run('image ls')).toMatch(/shop-web +latest/)
  expect(await readRows('shop')).toBe('shop\n')
})
