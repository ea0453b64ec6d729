/**
 * Tests unmodified Docker clients against a cluster.
 * - `docker stack deploy` creates a stack of five services. A redeploy must update only the
 *   services whose files were edited.
 * - dockerode (Node.js) and Docker's Python SDK run all their swarm calls against both tsswarm and
 *   a real Docker Engine. The results must match, except for the differences listed in
 *   docs/docker-differences.md.
 */
import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import type { Host } from '../../deploy/quickstart/cluster.ts'
import { listDifferences } from '../docker/differences.ts'
import { Engines, newImageArchive } from '../docker/engines.ts'
import {
  appliesTo,
  expectedOf,
  newOutput,
  type Output,
  type Step,
  withOwnDefaults,
} from '../docker/transcript.ts'
import { differences } from '../docker/transcripts.ts'
import { asJson, asList, type Cluster, openCluster } from './cluster.ts'
import { installSdkPackages, SDK } from './sdk-packages.ts'
import { waitFor } from './waits.ts'

const run = promisify(execFile)
const FOLDER = join(import.meta.dirname, '..', 'docker')
const WAIT_MS = 60_000
let cluster: Cluster
let manager: Host
let engines: Engines

beforeAll(async () => {
  const opening = Engines.open()
  cluster = await openCluster(44, {
    hosts: 2,
    managers: 1,
    prepare: async ({ flags }) => {
      const folder = flags[flags.indexOf('--images') + 1] ?? ''
      writeFileSync(join(folder, 'web.tar'), newImageArchive())
    },
  })
  manager = cluster.host(1)
  engines = await opening
  await engines.beginSwarm()
  await installSdkPackages()
})

afterAll(async () => {
  cluster.close()
  await engines.close()
})

describe('docker stack deploy', () => {
  const COMPOSE = readFileSync(join(FOLDER, 'stack.yaml'), 'utf8')
  const TASKS = { agent: 2, api: 1, db: 1, web: 2, worker: 1 }
  let folder = ''

  beforeAll(() => {
    folder = mkdtempSync(join(tmpdir(), 'tsswarm-stack-'))
    writeFileSync(join(folder, 'password.txt'), 'word')
    writeFileSync(join(folder, 'about.html'), 'about')
  })

  afterAll(() => rmSync(folder, { recursive: true }))

  test('creates five services, and changes only the edited one later', async () => {
    await deploy(COMPOSE)
    const first = await look()
    await deploy(COMPOSE)
    const again = await look()
    await deploy(COMPOSE.replace('PAGE: one', 'PAGE: two'))
    await waitFor('the update to be over', WAIT_MS, async () => {
      const web = asJson(await cluster.call(manager, 'GET', '/services/shop_web'))
      return asJson(web['UpdateStatus'])['State'] === 'completed' ? true : undefined
    })
    const edited = await look()

    expect(again).toEqual(first)
    expect([...edited.keys()]).toEqual([...first.keys()])
    expect([...first.keys()].filter((name) => edited.get(name) !== first.get(name))).toEqual([
      'services shop_web',
      'tasks web',
    ])
  })

  test('docker stack rm removes everything', async () => {
    await docker('stack', 'rm', 'shop')

    expect([...(await listObjects()).keys()]).toEqual([])
  })

  async function deploy(compose: string): Promise<void> {
    const file = join(folder, 'compose.yaml')
    writeFileSync(file, compose)
    await docker('stack', 'deploy', '--compose-file', file, 'shop')
  }

  /**
   * Waits until the stack's tasks are running. Returns the version of every object in the stack,
   * and each service's tasks.
   */
  async function look(): Promise<ReadonlyMap<string, string>> {
    const found = new Map<string, string>()
    for (const [name, count] of Object.entries(TASKS)) {
      const tasks = await cluster.untilRunning(manager, `shop_${name}`, count)
      // The verdict is stored in the service, so it changes the version.
      await expect
        .poll(async () => (await cluster.listVerdicts(manager, 'services', `shop_${name}`))[0])
        .toMatchObject({ State: 'passed' })
      found.set(`tasks ${name}`, String(tasks.map(({ id }) => id).sort()))
    }
    return new Map([...(await listObjects()), ...found])
  }

  async function listObjects(): Promise<ReadonlyMap<string, string>> {
    const found: (readonly [string, string])[] = []
    const filters = encodeURIComponent('{"label":["com.docker.stack.namespace=shop"]}')
    for (const kind of ['configs', 'networks', 'secrets', 'services']) {
      const objects = asList(await cluster.call(manager, 'GET', `/${kind}?filters=${filters}`))
      for (const { Id, Name, Spec, Version } of objects)
        found.push([
          `${kind} ${Name ?? asJson(Spec)['Name']}`,
          String(Id ?? asJson(Version)['Index']),
        ])
    }
    return new Map(found.sort(([a], [b]) => (a < b ? -1 : 1)))
  }

  async function docker(...args: readonly string[]): Promise<string> {
    const env = { ...process.env, HOME: folder, DOCKER_HOST: `unix://${manager.socket}` }
    return (await run('docker', args, { env })).stdout
  }
})

describe('SDK programs using', () => {
  const CALLS_MS = 230_000
  const VERSION = '29.0.0'
  const DIFFERENCES = listDifferences('Differences for other clients')
  const ALL_DIFFERENCES = [...differences, ...DIFFERENCES]
  const steps: Step[] = []

  test.each([
    ['dockerode', [process.execPath, join(SDK, 'calls.mjs')]],
    // The path is absolute, because the first python3 in PATH may not be Debian's.
    ['python3-docker', ['/usr/bin/python3', join(SDK, 'calls.py')]],
  ] as const)('%s get what they get from Docker Engine', async (name, argv) => {
    const [own, output] = await Promise.all([
      call(argv, manager.socket, VERSION),
      call(argv, engines.socket, engines.getVersion()),
    ])

    const step: Step = { remarks: [], command: name, output, others: new Map() }
    steps.push(step)
    expect(own).toEqual(withOwnDefaults(expectedOf(step, '', ALL_DIFFERENCES), own))
  })

  test('every difference in docs/docker-differences.md occurs in JavaScript or Python', () => {
    expect(DIFFERENCES.length).toBeGreaterThan(0)
    expect(DIFFERENCES.filter((row) => !steps.some((step) => appliesTo(row, step)))).toEqual([])
  })

  /**
   * Runs a Docker client library's test program against `socket`. Returns its output with one value
   * per line, masking the values that differ between runs.
   */
  async function call(
    [program, ...args]: readonly [string, string],
    socket: string,
    version: string,
  ): Promise<Output> {
    const env = { ...process.env, DOCKER_SOCKET: socket }
    const { stdout, stderr } = await run(program, args, { env, timeout: CALLS_MS })
    return newOutput({ stdout: withoutHosts(stdout), stderr, status: 0 }, version)
  }

  /**
   * Masks node names, node addresses and process ids, because they differ between the tsswarm
   * cluster and Docker's swarm.
   */
  function withoutHosts(text: string): string {
    const hosts = cluster.hosts.map(({ address }) => address)
    return text
      .replaceAll(/"PID": ?\d+/g, '"PID":0')
      .replaceAll(/"Hostname": ?"(?:h\d|alpha|beta)"/g, '"Hostname":"node"')
      .replaceAll(/node h\d is not down/g, 'node beta is not down')
      .replaceAll(/\d+\.\d+\.\d+\.\d+/g, (address) =>
        hosts.includes(address) ? '10.90.0.1' : address,
      )
  }
})
