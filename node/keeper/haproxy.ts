/**
 * Runs the router's HAProxy, and starts it again after a crash. HAProxy outlives the keeper. The
 * daemon writes its files and talks to it directly (docs/contributing/routes.md).
 *
 * HAProxy runs in the ingress sandbox, where it reaches the tasks. The keeper opens the ports on the
 * host and passes the sockets on. HAProxy could open them itself with `bind … namespace`, but the
 * first releases of version 3.0 then refuse to run unprivileged workers.
 */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, renameSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { createServer, type Server } from 'node:net'
import { join } from 'node:path'
import { inNamespace } from '../../engine/network/command.ts'
import {
  CONFIG_FILE,
  LISTENERS,
  MASTER_SOCKET,
  WORKER_SOCKET,
} from '../../engine/router/process.ts'
import { DEFAULT_PATH } from '../../lib/docker/defaults.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { findJsonFile } from '../../lib/io/json-file.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import type { Log } from '../../lib/log.ts'
import { systemCodeOf } from '../../lib/system-error.ts'
import { tryConnect } from '../io/try-connect.ts'
import type { HostPaths } from './host-paths.ts'
import {
  endProcess,
  identityOf,
  isAlive,
  type ProcessIdentity,
  readProcessIdentity,
} from './process-identity.ts'
import { type RouterPlace, readRouterPlace } from './protocol.ts'
import { rotateLog } from './rotate-log.ts'

const CHECK_MS = 250
const ANSWER_MS = 2_000
const RETRY_MS = 1_000
const LOG_BYTES_MAX: number = 1024 * 1024
const ACCESS_LOG_BYTES_MAX: number = 20 * 1024 * 1024
const BACKLOG = 4_096
const FIRST_FD = 3

type Started = {
  readonly place: RouterPlace
  /** The daemon may replace the sandbox by another one with the same name. */
  readonly namespaceInode: number
  readonly master: ProcessIdentity
}

type Listener = { readonly port: number; readonly server: Server }

export class Haproxy {
  readonly #paths: HostPaths
  readonly #log: Log
  readonly #lock = new KeyedLock()
  #started: Started | undefined
  #timer: NodeJS.Timeout | undefined

  constructor(paths: HostPaths, log: Log) {
    this.#paths = paths
    this.#log = log
    this.#started = findJsonFile(this.#recordPath(), (fields) => ({
      place: fields.object('place', readRouterPlace),
      namespaceInode: fields.integer('namespaceInode'),
      master: fields.object('master', readProcessIdentity),
    }))
    this.#watch(CHECK_MS)
  }

  /** The ports that HAProxy listens on. The list is empty if the node routes nothing. */
  get ports(): readonly number[] {
    const place = this.#started?.place
    return place === undefined ? [] : [place.httpPort, place.httpsPort]
  }

  /** Returns whether a worker answers soon. */
  async isServing(): Promise<boolean> {
    const socket = await tryConnect(join(this.#paths.routerDirectory, WORKER_SOCKET))
    if (socket === undefined) return false
    try {
      socket.on('error', () => undefined).end('show version\n')
      await once(socket, 'data', { signal: AbortSignal.timeout(ANSWER_MS) })
      return true
    } catch {
      return false
    } finally {
      socket.destroy()
    }
  }

  /** Starts HAProxy unless it runs in this place. It does not wait until HAProxy has read its files. */
  start(place: RouterPlace): Promise<void> {
    return this.#lock.run('', async () => {
      const started = this.#started
      const isSame =
        started?.namespaceInode === findNamespaceInode(place.namespace) &&
        this.ports.join() === [place.httpPort, place.httpsPort].join()
      if (isSame && isAlive(started.master)) return
      // The workers end with their master.
      await endProcess(this.#started?.master)
      await this.#spawn(place)
      this.#watch(RETRY_MS)
    })
  }

  /** Ends HAProxy, and removes its files, which include the keys. */
  stop(): Promise<void> {
    return this.#lock.run('', async () => {
      await endProcess(this.#started?.master)
      this.#started = undefined
      rmSync(this.#paths.routerDirectory, { recursive: true, force: true })
    })
  }

  #watch(afterMs: number): void {
    clearTimeout(this.#timer)
    if (this.#started === undefined) return
    this.#timer = setTimeout(() => void this.#lock.run('', () => this.#check()), afterMs)
  }

  async #check(): Promise<void> {
    const started = this.#started
    if (started === undefined) return
    const hasEnded = !isAlive(started.master)
    try {
      if (hasEnded) await this.#spawn(started.place)
      // The workers are not suspended for a rotation, so a few lines may be lost.
      rotateLog({ path: this.#paths.routerLog, bytesMax: LOG_BYTES_MAX })
      rotateLog({ path: this.#paths.accessLog, bytesMax: ACCESS_LOG_BYTES_MAX })
    } catch (error) {
      this.#log.error({ error }, 'could not restart HAProxy or rotate its logs')
    }
    this.#watch(hasEnded ? RETRY_MS : CHECK_MS)
  }

  async #spawn(place: RouterPlace): Promise<void> {
    const listeners: Listener[] = []
    const logs: number[] = []
    try {
      for (const port of [place.httpPort, place.httpsPort])
        for (const host of ['0.0.0.0', '::']) listeners.push(...(await listen(host, port)))
      for (const path of [this.#paths.accessLog, this.#paths.routerLog])
        logs.push(openSync(path, 'a', 0o600))
      const master = identityOf(this.#run(place, listeners, logs))
      this.#started = { place, namespaceInode: findNamespaceInode(place.namespace), master }
      writeFileSync(`${this.#recordPath()}.new`, JSON.stringify(this.#started))
      renameSync(`${this.#recordPath()}.new`, this.#recordPath())
      this.#log.info({ pid: master.pid }, 'HAProxy started')
    } finally {
      for (const { server } of listeners) server.close()
      for (const log of logs) closeSync(log)
    }
  }

  #run(place: RouterPlace, listeners: readonly Listener[], logs: readonly number[]): number {
    const directory = this.#paths.routerDirectory
    // The host forwards IPv4 connections to the sandbox, as it does for published ports.
    const bind = (port: number): string =>
      [
        ...listeners.flatMap((each, at) => (each.port === port ? `fd@${FIRST_FD + at}` : [])),
        ...(place.namespace === '' ? [] : [`0.0.0.0:${port}`]),
      ].join()
    const [program = '', ...args] = [
      ...inNamespace(place.namespace),
      ...['haproxy', '-W', '-C', directory, '-f', CONFIG_FILE],
      ...['-S', `${join(directory, MASTER_SOCKET)},mode,600`],
    ]
    const child = spawn(program, args, {
      cwd: '/',
      detached: true,
      env: {
        PATH: process.env['PATH'] ?? DEFAULT_PATH,
        [LISTENERS.http]: bind(place.httpPort),
        [LISTENERS.https]: bind(place.httpsPort),
      },
      stdio: ['ignore', ...logs, ...listeners.map(({ server }) => getDescriptor(server))],
    })
    child.on('error', (error) => this.#log.error({ error }, 'HAProxy could not be started'))
    child.unref()
    if (child.pid === undefined)
      throw new SwarmError('not-found', `program "${program}" is not installed`)
    return child.pid
  }

  #recordPath(): string {
    return join(this.#paths.routerDirectory, 'started.json')
  }
}

/** Returns no listener for an IPv6 address on a host without IPv6. */
async function listen(host: string, port: number): Promise<readonly Listener[]> {
  const server = createServer().listen({ host, port, ipv6Only: host === '::', backlog: BACKLOG })
  try {
    await once(server, 'listening')
    return [{ port, server }]
  } catch (error) {
    if (host === '::' && systemCodeOf(error) !== 'EADDRINUSE') return []
    throw new SwarmError('unavailable', `could not open port ${port}: ${messageOf(error)}`)
  }
}

/** Node.js has no public way to pass a listening socket to a program that is not Node.js. */
function getDescriptor(server: Server): number {
  return Number(Reflect.get(server, '_handle').fd)
}

function findNamespaceInode(namespace: string): number {
  if (namespace === '') return 0
  return statSync(`/run/netns/${namespace}`, { throwIfNoEntry: false })?.ino ?? 0
}
