/**
 * Runs real Docker Compose from conda-forge on Debian's dockerd. The engine has its own data, socket
 * and namespaces, and no way out. It ends with the first process of its PID namespace, which waits
 * for the end of its input. So it never outlives this process, and a power cut is one step.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { basename, join } from 'node:path'
import { callApi } from '../../deploy/quickstart/api.ts'
import { type CliResult, waitFor } from '../../deploy/quickstart/cluster.ts'
import { formatDockerArchive } from '../../deploy/quickstart/image.ts'
import { asJson, asList } from '../e2e/cluster.ts'
import { buildImages } from './images.ts'
import type { Project, System } from './play.ts'

export const COMPOSE_VERSION = '5.5.1'
const HOME = join(import.meta.dirname, '..', '..', '.cache', `docker-compose-${COMPOSE_VERSION}`)
const PROGRAM = join(HOME, 'bin', 'docker-compose')
const START_MS = 180_000

const RESOLVER = '192.0.2.53'
/** This name server knows no name. Without it, each unknown name would cost a timeout. */
const NAME_SERVER = `
const socket = require('dgram').createSocket('udp4').bind(53, '${RESOLVER}')
socket.on('message', (query, { port, address }) => {
  query.writeUInt16BE(0x8183, 2)
  socket.send(query, port, address)
})`

const ENGINE = `
mount -t tmpfs none /run
mount --bind $FOLDER/resolv.conf /etc/resolv.conf
ip link set lo up
ip address add ${RESOLVER}/32 dev lo
node -e "$NAME_SERVER" &
dockerd -H unix://$FOLDER/docker.sock --data-root $FOLDER/data --cgroup-parent /$CGROUP \\
  --iptables=false --default-address-pool base=10.128.0.0/16,size=24 >>$FOLDER/log 2>&1 &
cat >/dev/null`

export async function openCompose(): Promise<System> {
  if (!existsSync(PROGRAM)) {
    const args = ['create', '-qy', '-p', HOME, '-c', 'conda-forge']
    execFileSync('micromamba', [...args, `docker-compose==${COMPOSE_VERSION}`], {
      stdio: 'inherit',
    })
  }
  const system = new ComposeSystem()
  try {
    await system.prepare()
    return system
  } catch (error) {
    await system.close()
    throw error
  }
}

class ComposeSystem implements System {
  readonly folder = mkdtempSync('/var/tmp/tsswarm-compose-')
  readonly #socket = join(this.folder, 'docker.sock')
  #engine: ChildProcess | undefined

  async prepare(): Promise<void> {
    writeFileSync(join(this.folder, 'resolv.conf'), `nameserver ${RESOLVER}\n`)
    mkdirSync(join(this.folder, 'client'))
    await this.#start()
    for (const image of buildImages())
      execFileSync('docker', ['-H', `unix://${this.#socket}`, 'load'], {
        input: formatDockerArchive(image),
      })
  }

  namespace(): string {
    return `/proc/${this.#engine?.pid}/ns/net`
  }

  deploy(project: Project): Promise<CliResult> {
    return this.#compose(project, 'up', '--detach')
  }

  remove(project: Project): Promise<CliResult> {
    return this.#compose(project, 'down')
  }

  async listRunning({ name }: Project): Promise<readonly string[] | undefined> {
    const filters = JSON.stringify({ label: [`com.docker.compose.project=${name}`] })
    const path = `/containers/json?all=1&filters=${encodeURIComponent(filters)}`
    const { body } = await callApi({ socket: this.#socket, path })
    const containers = asList(body).filter(({ State }) => State !== 'exited')
    if (containers.some(({ State }) => State !== 'running')) return undefined
    return containers.map(({ Labels }) => String(asJson(Labels)['com.docker.compose.service']))
  }

  async reboot(): Promise<void> {
    await this.#cutPower()
    await this.#start()
  }

  async close(): Promise<void> {
    await this.#cutPower()
    rmSync(this.folder, { recursive: true, force: true })
  }

  async #start(): Promise<void> {
    const own = ['--net', '--uts', '--mount', '--pid', '--mount-proc', '--fork', '--kill-child']
    this.#engine = spawn('unshare', [...own, 'sh', '-ec', ENGINE], {
      detached: true,
      stdio: ['pipe', 'ignore', 'inherit'],
      env: {
        PATH: process.env['PATH'],
        NAME_SERVER,
        FOLDER: this.folder,
        CGROUP: basename(this.folder),
      },
    })
    await waitFor('dockerd to answer', START_MS, async () => {
      const answer = await callApi({ socket: this.#socket, path: '/_ping' }).catch(() => undefined)
      return answer?.status === 200 || undefined
    })
  }

  async #cutPower(): Promise<void> {
    if (this.#engine?.exitCode === null) {
      const ended = once(this.#engine, 'close')
      this.#engine.stdin?.end()
      await ended
    }
    const parent = `/sys/fs/cgroup/{,*/}${basename(this.folder)}`
    for (const pattern of [`${parent}/*/`, parent])
      for (const cgroup of globSync(pattern))
        if (existsSync(join(cgroup, 'cgroup.procs'))) rmdirSync(cgroup)
  }

  #compose({ name, file, env }: Project, ...args: readonly string[]): Promise<CliResult> {
    const docker = {
      DOCKER_HOST: `unix://${this.#socket}`,
      DOCKER_CONFIG: join(this.folder, 'client'),
    }
    const { promise, resolve } = Promise.withResolvers<CliResult>()
    execFile(
      PROGRAM,
      ['--progress', 'quiet', '-p', name, '-f', file, ...args],
      { env: { ...env, ...docker } },
      (error, stdout, stderr) => resolve({ exitCode: error === null ? 0 : 1, stdout, stderr }),
    )
    return promise
  }
}
