/**
 * Tests tsswarm on a host that also runs Docker Engine. Docker sets the FORWARD chain's default
 * policy to DROP, and recreates its own chains when it restarts. The containers of both tsswarm and
 * Docker must stay reachable, and removing tsswarm must leave Docker's rules unchanged. The tests
 * also check that tsswarm can use Docker's images and volumes.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { closeSync, mkdirSync, openSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { type Host, mustTsswarm } from '../../deploy/quickstart/cluster.ts'
import {
  buildImage,
  busyboxLayer,
  formatDockerArchive,
  imageFile,
} from '../../deploy/quickstart/image.ts'
import { killAll, unmountBelow } from '../../deploy/quickstart/processes.ts'
import { asJson, asList, type Cluster, openCluster, serviceSpec } from './cluster.ts'
import { waitFor } from './waits.ts'

const WAIT_MS = 60_000
const FOLDER = '/var/tmp/tsswarm-docker-engine'
const SOCKET = `unix://${join(FOLDER, 'docker.sock')}`
const DOCKER_PORT = 8081
const SWARM_PORT = 8082
const INGRESS_PORT = SWARM_PORT + 1
const PORT = { Protocol: 'tcp', TargetPort: 80 }
let cluster: Cluster
let host: Host
let engine: ChildProcess
let outside: Server
/** The firewall rules that the host had before tsswarm was started. */
let rules: readonly string[]

beforeAll(async () => {
  closeEngine()
  outside = createServer((_request, response) => response.end('the outside'))
  await new Promise<void>((resolve) => outside.listen(0, '0.0.0.0', resolve))
  cluster = await openCluster(8, {
    hosts: 1,
    managers: 1,
    flags: ['--docker-engine', SOCKET],
    prepare: async (made) => {
      host = made
      // The test needs Docker to set the FORWARD chain's policy to DROP. Docker does that only if
      // it finds IP forwarding disabled, so disable forwarding before Docker starts.
      inHost('sh', '-c', 'echo 0 > /proc/sys/net/ipv4/ip_forward')
      await startEngine()
      await loadImage()
      await docker('run', '-d', '--name', 'web', '-p', `${DOCKER_PORT}:80`, 'web:1')
      rules = readRules()
    },
  })
})

afterAll(() => {
  cluster.close()
  closeEngine()
  outside.close()
})

async function startEngine(): Promise<void> {
  mkdirSync(FOLDER, { recursive: true, mode: 0o700 })
  const log = openSync(join(FOLDER, 'log'), 'a')
  const folders = ['--data-root', join(FOLDER, 'data'), '--exec-root', join(FOLDER, 'exec')]
  engine = spawn(
    'nsenter',
    [
      ...[`--net=/run/netns/${host.netns}`, '--', 'dockerd', '-H', SOCKET, ...folders],
      ...['--pidfile', join(FOLDER, 'pid'), '--bip', '172.31.255.1/24', '--live-restore'],
    ],
    { stdio: ['ignore', log, log] },
  )
  closeSync(log)
  await waitFor(`Docker Engine, see ${FOLDER}/log`, WAIT_MS, () =>
    docker('info').then(
      () => true,
      () => undefined,
    ),
  )
}

/**
 * Stops only dockerd, like `systemctl stop docker`. Docker's containers keep running, because
 * live-restore is enabled.
 */
async function stopEngine(): Promise<void> {
  const ended = new Promise((resolve) => engine.once('close', resolve))
  engine.kill('SIGTERM')
  await ended
}

async function restartDaemon(): Promise<void> {
  await cluster.end(host, 'SIGTERM')
  await cluster.start(host)
}

function closeEngine(): void {
  killAll([FOLDER])
  unmountBelow([FOLDER])
  rmSync(FOLDER, { recursive: true, force: true })
}

async function docker(...args: readonly string[]): Promise<string> {
  const { stdout } = await promisify(execFile)('docker', ['-H', SOCKET, ...args])
  return stdout.trim()
}

async function loadImage(): Promise<void> {
  const archive = join(FOLDER, 'web.tar')
  const image = buildImage({
    name: 'web:1',
    layers: [[...busyboxLayer(), imageFile('www/index.html', 'docker')]],
    config: { Cmd: ['httpd', '-f', '-p', '80', '-h', '/www'], Env: ['PATH=/bin'] },
  })
  writeFileSync(archive, formatDockerArchive(image))
  await docker('load', '-i', archive)
}

function inHost(...argv: readonly string[]): string {
  return execFileSync('nsenter', [`--net=/run/netns/${host.netns}`, ...argv], { encoding: 'utf8' })
}

/**
 * Returns all iptables rules without their counters. They are sorted because Docker reorders them
 * when it restarts.
 */
function readRules(): readonly string[] {
  return inHost('iptables-save')
    .split('\n')
    .filter((line) => !line.startsWith('#'))
    .map((line) => line.replace(/ \[\d+:\d+\]$/, ''))
    .sort()
}

/**
 * Connects to a server on this machine from the container's network namespace, and returns the
 * response.
 */
async function callOutside(pid: number): Promise<string> {
  const { port } = outside.address() as AddressInfo
  const subnet = Number(host.address.split('.')[2]) - 1
  const url = `http://${host.address.replace(/\.\d+\.\d+$/, `.${subnet}.1`)}:${port}`
  const script = `fetch('${url}').then((answer) => answer.text()).then((text) => console.log(text))`
  const argv = [`--net=/proc/${pid}/ns/net`, process.execPath, '-e', script]
  return (await promisify(execFile)('nsenter', argv, { timeout: WAIT_MS })).stdout.trim()
}

async function serves(port: number, text: string): Promise<void> {
  await waitFor(`"${text}" at port ${port}`, WAIT_MS, async () => {
    const answer = await fetch(`http://${host.address}:${port}`, {
      signal: AbortSignal.timeout(WAIT_MS / 2),
    }).catch(() => undefined)
    return (await answer?.text())?.includes(text) === true ? true : undefined
  })
}

test('the node takes missing images from Docker, and mounts Docker’s volumes in place', async () => {
  // No registry listens at this address, so the image can only come from Docker.
  const image = '127.0.0.1:4999/shop:1'
  const run = ['run', '--rm', '--network', 'none', '-v', 'data:/data', image, 'sh', '-c']
  await docker('tag', 'web:1', image)
  await docker(...run, 'echo old > /data/file')

  expect(await mustTsswarm(host, ...run, 'cat /data/file; echo new > /data/file')).toContain('old')
  await mustTsswarm(host, 'volume', 'rm', 'data')
  expect(await docker(...run, 'cat /data/file')).toBe('new')

  const id = await docker('commit', '--pause=false', 'web', image)
  await cluster.call(host, 'GET', `/distribution/${image}/json`)
  expect(await cluster.call(host, 'GET', `/images/${image}/json`)).toMatchObject({ Id: id })
})

test('containers of Docker and tsswarm work in parallel, and Docker’s rules stay unchanged', async () => {
  await serves(DOCKER_PORT, 'docker')
  const containers = await inspect()
  expect(rules).toContain(':FORWARD DROP')

  await cluster.call(host, 'POST', '/services/create', {
    ...serviceSpec({ name: 'web', command: ['serve'] }),
    EndpointSpec: {
      Ports: [
        { ...PORT, PublishedPort: SWARM_PORT, PublishMode: 'host' },
        { ...PORT, PublishedPort: INGRESS_PORT, PublishMode: 'ingress' },
      ],
    },
  })
  const [task] = await cluster.untilRunning(host, 'web', 1)
  await serves(SWARM_PORT, 'hello from task')
  await serves(INGRESS_PORT, 'hello from task')
  await serves(DOCKER_PORT, 'docker')
  expect(await callOutside(task?.pid ?? 0)).toBe('the outside')
  expect(await callOutside(Number(containers[0]?.Pid))).toBe('the outside')
  expect(await docker('ps', '--format', '{{.Names}}')).toBe('web')

  await stopEngine()
  await serves(SWARM_PORT, 'hello from task')
  await startEngine()
  for (const again of [() => Promise.resolve(), restartDaemon]) {
    await again()
    await serves(DOCKER_PORT, 'docker')
    await serves(SWARM_PORT, 'hello from task')
    await serves(INGRESS_PORT, 'hello from task')
  }
  const [later] = await cluster.untilRunning(host, 'web', 1)
  expect([later?.id, later?.pid]).toEqual([task?.id, task?.pid])

  await cluster.call(host, 'DELETE', '/services/web')
  await cluster.call(host, 'POST', '/swarm/leave?force=true')
  await cluster.end(host, 'SIGTERM')
  cluster.cutPower(host)
  // Restores the host's network link, which `cutPower` took down. The Docker Engine on that host
  // still needs it.
  cluster.setLink(host, true)

  expect(await inspect()).toEqual(containers)
  await serves(DOCKER_PORT, 'docker')
  expect(readRules()).toEqual(rules)

  async function inspect(): Promise<readonly { readonly Pid: unknown }[]> {
    const found = asList(JSON.parse(await docker('inspect', 'web')))
    return found.map(({ Id, State, RestartCount }) => {
      const { Pid, StartedAt } = asJson(State)
      return { Id, Pid, StartedAt, RestartCount }
    })
  }
})
