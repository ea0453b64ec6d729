/**
 * Grows a swarm with production settings from one bare host to three, and checks each claim of the
 * table with power cuts. It needs no virtual machine, but is too slow for CI. The tests build on each
 * other.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { uplinkAddressOf } from '../../deploy/quickstart/hosts.ts'
import type { ProtectionJson } from '../../rules/api/protection.ts'
import { BareHosts, type Name } from '../e2e/machine-hosts.ts'
import { buildOwnArchive } from '../e2e/release-archive.ts'
import { type S3Server, startS3Server } from '../e2e/s3-server.ts'
import { POPULAR_STACKS, writePopularImages } from './popular-stacks.ts'

const NET = { prefix: 'prod', number: 74 }
const NAMES = ['a', 'b', 'c'] as const
const SOON = { timeout: 240_000, interval: 3_000 }
const STACKS = Object.entries(POPULAR_STACKS)
const hosts = new BareHosts(NET, NAMES, 'disk')
let s3: S3Server
let add = ''

async function run(script: string): Promise<string> {
  const { status, output } = await hosts.runScript(`cd; ${script}`)
  expect(status, output).toBe(0)
  return output
}

function deploy(name: keyof typeof POPULAR_STACKS, flags = ''): Promise<string> {
  return run(`tsswarm stack deploy ${flags} --file ${name}.yaml ${name}`)
}

function inTask(on: Name, task: string, script: string): Promise<string> {
  writeFileSync(join(hosts.folder, task), script)
  return hosts.runBeside(on, `tsswarm task exec ${task} sh -ec "$(cat ${hosts.folder}/${task})"`)
}

async function readTable(on: Name): Promise<ProtectionJson> {
  const url = 'x/tsswarm/v1/protection'
  return JSON.parse(
    await hosts.runBeside(on, `curl -sf --unix-socket /run/tsswarm/docker.sock ${url}`),
  )
}

async function readClaims(on: Name): Promise<string> {
  const { Services, Pending } = await readTable(on)
  return [
    ...Services.map(({ Stack, Survives, Loses }) => `${Stack} ${Survives} ${Loses}`),
    ...Pending,
  ].join('\n')
}

beforeAll(async () => {
  await hosts.start()
  s3 = await startS3Server({ address: uplinkAddressOf(NET) })
  writePopularImages(join(hosts.home, 'images.tar'))
  for (const [name, { file }] of STACKS) writeFileSync(join(hosts.home, `${name}.yaml`), file)
  writeFileSync(join(hosts.home, 'keys'), s3.credentials)
  add = `tsswarm machine add --manager --allow-unsigned --archive '${(await buildOwnArchive()).path}'`
  await run('ssh-keyscan -t ed25519 a b c >.ssh/known_hosts')
})

afterAll(async () => {
  await s3?.stop()
  await hosts.close()
})

test('a wrong key creates no swarm and no recovery file', async () => {
  const { status, output } = await hosts.runScript(
    `cd; sed 's/KEY=.*/KEY=wrong/' keys >wrong; ${add} a --backup-to ${s3.repository} --credentials-file wrong`,
  )

  expect([status, output]).toEqual([1, expect.stringContaining('refused the S3 keys')])
  expect(hosts.runOn('a', "tsswarm info --format '{{.Swarm.LocalNodeState}}'")).toBe('inactive\n')
  expect(await run("find . -path '*/recovery/*.txt'")).toBe('')
})

test('one host says what it cannot have, and backs its volume up', async () => {
  expect(await run(`${add} a --backup-to ${s3.repository} --credentials-file keys`)).toContain(
    'no volume can have a mirror',
  )
  await run('tsswarm load --input images.tar')

  expect(await deploy('sqlite')).toMatch(/^sqlite_app +no: .*machine add/ms)

  await inTask('a', 'sqlite_app.1', POPULAR_STACKS.sqlite.write)
  await expect.poll(() => run('tsswarm volume backups sqlite_data'), SOON).toContain('snapshot')
})

const CLAIMS = `cache yes nothing
mariadb yes nothing
sqlite yes nothing
uploads yes nothing
worker no all`

test('with two more hosts, each stack is protected, or the table says why not', async () => {
  await run(`${add} b c`)
  for (const name of ['mariadb', 'uploads', 'cache', 'worker'] as const)
    await deploy(name, '--detach')

  await expect.poll(() => readClaims('a'), SOON).toBe(CLAIMS)

  const weak = (await readTable('a')).Weaknesses.flatMap(({ Services }) => Services)
  expect(new Set(weak)).toEqual(new Set(['worker_app']))
  for (const [name, { write }] of STACKS.filter(([each]) => each !== 'sqlite'))
    await expect.poll(() => inTask('a', `${name}_app.1`, write), SOON).toBeDefined()
  expect(await inTask('a', 'uploads_app.2', POPULAR_STACKS.uploads.read)).toBe('tea\n')
})

test('a volume grows with its data, and keeps its mirror', async () => {
  await inTask('a', 'sqlite_app.1', 'fallocate -l 400M /data/large')

  await expect.poll(() => run('tsswarm volume status'), SOON).toMatch(/^sqlite_data .* of 2GiB /m)

  await expect.poll(() => inTask('a', 'sqlite_app.1', 'rm /data/large'), SOON).toBe('')
  await expect.poll(() => readClaims('a'), SOON).toBe(CLAIMS)
})

test.for(NAMES)('a power cut of %s does what the table has said', async (lost) => {
  const on = lost === 'a' ? 'b' : 'a'
  const cacheNode = await hosts.runBeside(
    on,
    "tsswarm service ps --filter desired-state=running --format '{{.Node}}' cache_app",
  )
  await inTask(on, 'cache_app.1', POPULAR_STACKS.cache.write)

  await hosts.cutPower(lost)

  for (const [name, { read }] of STACKS) {
    const isHit = name === 'cache' && cacheNode === `${lost}\n`
    if (name === 'worker' && lost === 'b')
      await expect
        .poll(() => hosts.runBeside(on, 'tsswarm service ls'), SOON)
        .toMatch(/worker_app .* 0\/1/)
    else
      await expect
        .poll(() => inTask(on, `${name}_app.1`, read), { ...SOON, message: name })
        .toBe(isHit ? '\n' : 'tea\n')
  }
  await hosts.powerOn(lost)
  await expect.poll(() => readClaims(on), SOON).toBe(CLAIMS)
})
