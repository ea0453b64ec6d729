/**
 * A host for image tests. It runs registries on loopback and starts containers from the images in
 * those registries. Proxies can tamper with the registry traffic.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import {
  type AddressInfo,
  connect,
  createServer as createTcpServer,
  type Server as TcpServer,
} from 'node:net'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import {
  type BuiltImage,
  buildImage,
  busyboxLayer,
  imageFile,
} from '../../deploy/quickstart/image.ts'
import {
  type ContainerdOptions,
  type ContainerdRuntime,
  openContainerd,
} from '../../engine/containers/containerd.ts'
import { silentLog } from '../../lib/log.ts'
import { emptyTask, type Task } from '../../proto/gen/objects.ts'
import { type ContainerSpec, emptyContainerSpec, emptyTaskSpec } from '../../proto/gen/specs.ts'
import { newLocalPrograms } from '../local-programs.ts'
import { openTestHost, type TestHost } from './keeper-host.ts'

/**
 * A hook for the proxy in front of a registry. The hook either answers the request and returns
 * `answered`, or returns how many bytes of the registry's response to forward.
 */
export type Meddle = (request: IncomingMessage, response: ServerResponse) => 'answered' | number

export type ImageRegistry = {
  /** The registry's address as `host:port`. */
  readonly address: string
  /** `kill` kills the registry. `restart` starts it again with the same data. */
  kill(): void
  restart(): Promise<void>
}

/**
 * The test user for password-protected registries. The `htpasswd` hash is hard-coded, because
 * Node.js cannot compute bcrypt hashes.
 */
export const REGISTRY_USER = {
  name: 'user',
  password: 'secret-word',
  htpasswd: 'user:$2y$05$aaaaaaaaaaaaaaaaaaaaauQPETmHNv5RIbGEYotA4z7l0QCHsx5A6\n',
  /** A second password for the same user, for tests that change the password. */
  next: {
    password: 'second word',
    htpasswd: 'user:$2b$04$abcdefghijklmnopqrstuu4JcDKuOrg1tWUDBJxEQ.C2M3e9AeO3i\n',
  },
} as const

const forever: AbortSignal = new AbortController().signal

export class ImageHost {
  readonly world: TestHost
  readonly folder: string
  readonly #ending: (() => void)[] = []
  #taskCount = 0

  constructor(world: TestHost) {
    this.world = world
    this.folder = mkdtempSync('/var/tmp/tsswarm-registry-')
  }

  async close(): Promise<void> {
    for (const end of this.#ending.reverse()) end()
    await this.world.close()
    rmSync(this.folder, { recursive: true })
  }

  /** Starts Debian's `docker-registry` on a free port. */
  async startRegistry(name: string, extra: string = ''): Promise<ImageRegistry> {
    const port = await freePort()
    const config = join(this.folder, `${name}.yml`)
    writeFileSync(
      config,
      `version: 0.1
log: {level: error, accesslog: {disabled: true}}
storage: {filesystem: {rootdirectory: ${join(this.folder, name)}}}
http: {addr: "127.0.0.1:${port}", secret: s}
${extra}
`,
    )
    let child: ChildProcess | undefined
    const restart = async (): Promise<void> => {
      // The old process must end before the new one starts, because both use the same port.
      if (child?.exitCode === null && child.signalCode === null) await once(child, 'exit')
      child = spawn('docker-registry', ['serve', config], { stdio: 'ignore' })
      while (!(await answers(port))) await delay(50)
    }
    const kill = (): void => {
      child?.kill('SIGKILL')
    }
    await restart()
    this.#ending.push(kill)
    return { address: `127.0.0.1:${port}`, kill, restart }
  }

  /**
   * Starts a proxy that forwards requests to `registry`, unless the interceptor `meddle` answers
   * them. Returns the proxy's address as `host:port`.
   */
  startFront(registry: string, meddle: Meddle): Promise<string> {
    return this.serve((request, response) => {
      const verdict = meddle(request, response)
      if (verdict !== 'answered') void forward(registry, request, { response, bytesMax: verdict })
    })
  }

  /**
   * Starts an HTTP server that calls `answer` for each request. Returns the server's address as
   * `host:port`.
   */
  async serve(
    answer: (request: IncomingMessage, response: ServerResponse) => void,
  ): Promise<string> {
    const server = await listen(answer)
    this.#ending.push(() => {
      server.closeAllConnections()
      server.close()
    })
    return `127.0.0.1:${addressOf(server).port}`
  }

  /**
   * Starts a proxy that counts the bytes sent by `registry`, and reports the running total after
   * each chunk.
   */
  async startCounter(registry: string, onBytes: (bytes: number) => void): Promise<string> {
    const [name = '', port = ''] = registry.split(':')
    let bytes = 0
    const server = createTcpServer((client) => {
      const origin = connect(Number(port), name)
      origin.on('data', (data) => {
        bytes += data.length
        onBytes(bytes)
      })
      client.on('error', () => origin.destroy()).pipe(origin)
      origin.on('error', () => client.destroy()).pipe(client)
    })
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
    this.#ending.push(() => server.close())
    return `127.0.0.1:${addressOf(server).port}`
  }

  async withRuntime<T>(
    options: Partial<ContainerdOptions>,
    use: (runtime: ContainerdRuntime) => Promise<T>,
  ): Promise<T> {
    const runtime = await openContainerd({
      host: this.world.host,
      programs: newLocalPrograms(this.world.paths.runDirectory),
      stateDirectory: this.world.paths.stateDirectory,
      log: silentLog,
      ...options,
    })
    try {
      return await use(runtime)
    } finally {
      await runtime.close()
    }
  }

  newTask(image: string, changes: Partial<ContainerSpec> = {}): Task {
    const count = String(this.#taskCount++).padStart(5, '0')
    const id = `reg${count}${process.pid.toString(36)}`.padEnd(25, 'x')
    const container = { ...emptyContainerSpec, image, ...changes }
    return { ...emptyTask, id, spec: { ...emptyTaskSpec, container } }
  }

  /** Runs the image in a container, removes the container, and returns its output. */
  runOnce(
    image: string,
    changes: Partial<ContainerSpec> = {},
    options: Partial<ContainerdOptions> = {},
  ): Promise<string> {
    return this.withRuntime(options, async (runtime) => {
      const task = this.newTask(image, changes)
      try {
        await runtime.prepare(task, forever)
        await runtime.start(task)
        let text = ''
        const following = {
          follow: true,
          stdout: true,
          stderr: true,
          tail: -1,
          sinceMs: 0,
          untilMs: 0,
          signal: forever,
        }
        for await (const piece of runtime.logs(task.id, following))
          text += new TextDecoder().decode(piece.text)
        return text.trim()
      } finally {
        await runtime.remove(task.id)
      }
    })
  }

  /**
   * Measures how much the peak memory use of the daemon (this process) and containerd grows during
   * `work`, in MB.
   */
  async growthOf(work: () => Promise<void>): Promise<{ daemon: number; containerd: number }> {
    const record = readFileSync(join(this.world.paths.runDirectory, 'containerd.json'), 'utf8')
    const pids = [process.pid, Number(JSON.parse(record).pid)]
    // Resets the peak memory that the kernel has recorded for each process.
    for (const pid of pids) writeFileSync(`/proc/${pid}/clear_refs`, '5')
    const before = pids.map(peakOf)
    await work()
    const [daemon = 0, containerd = 0] = pids.map((pid, at) => peakOf(pid) - (before[at] ?? 0))
    return { daemon, containerd }
  }

  async ctr(...args: readonly string[]): Promise<string> {
    const { containerdSocket } = this.world.paths
    const ctr = ['ctr', '--address', containerdSocket, '--namespace', 'tsswarm', ...args]
    return (await this.world.keeper.run(ctr)).stdout
  }
}

function peakOf(pid: number): number {
  const status = readFileSync(`/proc/${pid}/status`, 'utf8')
  return Number(/^VmHWM:\s+(\d+)/m.exec(status)?.[1]) / 1_024
}

export async function openImageHost(): Promise<ImageHost> {
  return new ImageHost(await openTestHost())
}

/** Returns an image whose containers print `content`. */
export function newImage(name: string, content: string): BuiltImage {
  return buildImage({
    name,
    layers: [busyboxLayer(), [imageFile('content', content)]],
    config: { Cmd: ['cat', '/content'] },
  })
}

async function forward(
  registry: string,
  request: IncomingMessage,
  { response, bytesMax }: { readonly response: ServerResponse; readonly bytesMax: number },
): Promise<void> {
  const headers: Record<string, string> = {}
  for (const name of ['accept', 'range']) {
    const value = request.headers[name]
    if (typeof value === 'string') headers[name] = value
  }
  const answer = await fetch(`http://${registry}${request.url ?? ''}`, { headers })
  const body = Buffer.from(await answer.arrayBuffer())
  const kept = ['content-type', 'content-range', 'docker-content-digest']
  const passed = kept.flatMap((name): [string, string][] => {
    const value = answer.headers.get(name)
    return value === null ? [] : [[name, value]]
  })
  response.writeHead(answer.status, {
    ...Object.fromEntries(passed),
    'content-length': body.length,
  })
  if (body.length <= bytesMax) response.end(body)
  else response.write(body.subarray(0, bytesMax), () => response.destroy())
}

async function freePort(): Promise<number> {
  const server = await listen(() => undefined)
  const { port } = addressOf(server)
  await new Promise((resolve) => server.close(resolve))
  return port
}

function answers(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1', () => {
      socket.destroy()
      resolve(true)
    })
    socket.on('error', () => resolve(false))
  })
}

async function listen(
  handler: (request: IncomingMessage, response: ServerResponse) => void,
): Promise<Server> {
  const server = createServer(handler)
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  return server
}

function addressOf(server: TcpServer): AddressInfo {
  const address = server.address()
  if (address === null || typeof address === 'string') throw new Error('no address')
  return address
}
