/**
 * Updates sites while visitors read pages and write files. No application has a health check. One is
 * behind nginx, and three have mirrored volumes, of which one may have two writers. The tests build on
 * each other.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, expect, test, vi } from 'vitest'
import { type CliResult, mustTsswarm, sleep, tsswarm } from '../../deploy/quickstart/cluster.ts'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  imageFile,
  imageFolder,
  listLibraries,
} from '../../deploy/quickstart/image.ts'
import { type Cluster, openCluster } from './cluster.ts'

const SLOW = { timeout: 180_000, interval: 500 }
/** The kernel drops or resets further connections, because BusyBox's server listens with a backlog of 9. */
const WAITING_MAX = 8
const NGINX = '/usr/sbin/nginx'
const PROXY = `daemon off; user root root; pid /tmp/pid; events {}
http { access_log off; server { listen 80; location / { proxy_pass http://app:3000; } } }`
const PAGE = `#!/bin/sh
[ "$REQUEST_METHOD" = POST ] && head -c "$CONTENT_LENGTH" > "/data/upload-$$-$VERSION.jpg"
printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$VERSION"`
const SERVE = 'exec httpd -f -p 3000 -h /www'
/** This page rewrites and syncs the whole state at each request, and keeps no file open. */
const ADD_ORDER = `#!/bin/sh
echo "$QUERY_STRING" >>/memory && cp /memory /data/store/new.$VERSION && sync /data/store/new.$VERSION &&
  mv /data/store/new.$VERSION /data/store/orders && sync /data/store &&
  printf 'Content-Type: text/plain\\r\\n\\r\\nsaved by %s' "$VERSION"`
/** It reads its state once, so it would overwrite what an old task stores during its start. */
const SERVE_ORDERS = `mkdir -p /data/store; cp /data/store/orders /memory; sleep 8; ${SERVE}`

let cluster: Cluster
const folder = mkdtempSync(join(tmpdir(), 'succession-'))

const run = (line: string, ...more: readonly string[]): Promise<string> =>
  mustTsswarm(cluster.host(1), ...line.split(' '), ...more)

const readTable = async (): Promise<string> =>
  JSON.stringify(await cluster.call(cluster.host(1), 'GET', '/tsswarm/v1/protection'))

/** Returns the status and the body, or the error. */
function visit(site: string, method = 'GET', path = '/cgi-bin/page'): Promise<string> {
  const { address } = cluster.host(1)
  const options = {
    host: address,
    method,
    path,
    headers: { host: `${site}.test` },
  }
  return new Promise((resolve) =>
    request({ ...options, agent: false }, (reply) =>
      reply.toArray().then(
        (parts) => resolve(`${reply.statusCode} ${parts.join('')}`),
        (error: unknown) => resolve(String(error)),
      ),
    )
      .on('error', (error) => resolve(String(error)))
      .end(method === 'POST' ? 'picture' : undefined),
  )
}

/** Visits a site for as long as `act` takes. Returns the different answers, and the longest wait. */
async function visitDuring(
  site: string,
  act: () => Promise<unknown>,
): Promise<{ answers: readonly string[]; longestMs: number }> {
  const visits: Promise<string>[] = []
  let longestMs = 0
  let answered = 0
  let isOver = false
  const acting = act().finally(() => {
    isOver = true
  })
  acting.catch(() => undefined)
  while (!isOver) {
    const startMs = performance.now()
    if (visits.length - answered < WAITING_MAX)
      visits.push(
        visit(site, visits.length % 2 === 0 ? 'GET' : 'POST').finally(() => {
          answered++
          longestMs = Math.max(longestMs, performance.now() - startMs)
        }),
      )
    // This sets the rate of visits. The loop ends when `act` does.
    await sleep(250)
  }
  await acting
  return { answers: [...new Set(await Promise.all(visits))].sort(), longestMs }
}

function update(name: string, version: string, script: string): Promise<CliResult> {
  const flags = ['--env-add', `VERSION=${version}`, '--args', `sh -c '${script}'`]
  return tsswarm(cluster.host(1), ['service', 'update', ...flags, name])
}

beforeAll(async () => {
  cluster = await openCluster(25, { hosts: 2, managers: 1, isProduction: true })
  const files = [
    ...[NGINX, ...listLibraries(NGINX)].map((file) =>
      imageFile(file.slice(1), readFileSync(file), 0o755),
    ),
    imageFolder('var/lib/nginx'),
    imageFile('proxy.conf', PROXY),
    imageFile('www/cgi-bin/page', PAGE, 0o755),
    imageFile('www/cgi-bin/add', ADD_ORDER, 0o755),
  ]
  const image = buildImage({
    name: 'site:1',
    layers: [busyboxLayer('/bin/busybox'), files],
    config: { Env: ['PATH=/bin:/usr/sbin'] },
  })
  writeFileSync(join(folder, 'site.tar'), formatDockerArchive(image))
  await run('image load --input', join(folder, 'site.tar'))
  await run('network create --driver overlay inner')
  const brief = '--update-monitor 1s --rollback-monitor 1s'
  const create = (flags: string, ...command: readonly string[]): Promise<string> =>
    run(
      `service create --detach --stop-grace-period 1s ${brief} --env VERSION=1 ${flags} site:1`,
      ...command,
    )
  const withVolume = (name: string): string =>
    `--name ${name} --route ${name}.test:3000,http=only --mount source=${name},target=/data`
  await create(withVolume('uploads'), 'sh', '-c', SERVE)
  await create(`${withVolume('shared')} --update-order start-first`, 'sh', '-c', SERVE)
  await create(withVolume('orders'), 'sh', '-c', SERVE_ORDERS)
  await create(
    '--name app --network inner --mount type=tmpfs,target=/data',
    'sh',
    '-c',
    `sleep 3; ${SERVE}`,
  )
  await create(
    '--name nginx --network inner --route app.test:80,http=only',
    'nginx',
    '-e',
    'stderr',
    '-c',
    '/proxy.conf',
  )
  for (const site of ['uploads', 'shared', 'orders', 'app'])
    await vi.waitFor(async () => expect(await visit(site)).toBe('200 1'), SLOW)
  for (const name of ['uploads', 'shared', 'orders']) {
    const isMirrored = new RegExp(`"Name":"${name}"[^}]*unsynced writes`)
    await vi.waitFor(async () => expect(await readTable()).toMatch(isMirrored), SLOW)
  }
}, 400_000)

afterAll(() => {
  rmSync(folder, { recursive: true })
  return cluster?.close()
})

test('a version that crashes before it listens gets no request', async () => {
  const sites = ['uploads', 'shared', 'app'].map((name) =>
    visitDuring(name, async () => {
      for (const seconds of [0, 20])
        expect(await update(name, `${name}-${seconds}`, `sleep ${seconds}; exit 1`)).toMatchObject({
          exitCode: 1,
          stderr: expect.stringMatching(/non-zero exit \(1\).*was restored/s),
        })
    }),
  )

  expect(await Promise.all(sites)).toMatchObject(Array(3).fill({ answers: ['200 1'] }))
}, 400_000)

test('a version that needs 25 s delays no request, if it has no volume or may start first', async () => {
  const sites = ['shared', 'app'].map((name) =>
    visitDuring(name, async () =>
      expect(await update(name, `${name}-2`, `sleep 25; ${SERVE}`)).toMatchObject({
        exitCode: 0,
        stderr: expect.not.stringContaining('stops the old'),
      }),
    ),
  )
  const [shared, app] = await Promise.all(sites)

  expect([shared?.answers, app?.answers]).toEqual([
    ['200 1', '200 shared-2'],
    ['200 1', '200 app-2'],
  ])
  expect(shared?.longestMs).toBeLessThan(3_000)
}, 400_000)

test('a task that writes to a volume stops first, which is announced, and its requests wait', async () => {
  const cause = 'stops the old task first, because it writes to volume uploads'

  // The pause is longer than the routers' limit for a silent client.
  const { answers, longestMs } = await visitDuring('uploads', async () =>
    expect(await update('uploads', '2', `sleep 65; ${SERVE}`)).toMatchObject({
      exitCode: 0,
      stderr: expect.stringMatching(new RegExp(`${cause}.*order: start-first`, 's')),
    }),
  )

  expect(answers.filter((answer) => answer !== '200 1')).toEqual(['200 2'])
  expect(longestMs).toBeGreaterThan(60_000)
}, 400_000)

test('an update loses no order of an application that rewrites its state', async () => {
  const answers: string[] = []
  let isOver = false
  const order = async (): Promise<void> => {
    for (; !isOver; await sleep(300))
      answers.push(await visit('orders', 'POST', `/cgi-bin/add?${answers.length}`))
  }
  const ordering = order()
  await expect.poll(() => answers.length).toBeGreaterThan(3)

  const { exitCode, stderr } = await update('orders', '2', SERVE_ORDERS)

  isOver = true
  await ordering
  expect(exitCode, stderr).toBe(0)
  expect([...new Set(answers)]).toEqual(['200 saved by 1', '200 saved by 2'])
  const stored = await run('task exec orders.1 cat /data/store/orders')
  expect(stored.trim().split('\n').map(Number)).toEqual(answers.map((_, at) => at))
}, 400_000)
