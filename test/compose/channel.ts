/**
 * Talks to the probes of one story through two named pipes, which `probe.sh` describes. Each service
 * mounts its folder read-only, so the channel does not count as data. It starts no process in a
 * container, and it also hears the last words of one that is removed.
 */
import { execFileSync } from 'node:child_process'
import {
  chmodSync,
  closeSync,
  constants,
  linkSync,
  mkdirSync,
  openSync,
  renameSync,
  writeFileSync,
} from 'node:fs'
import { Socket } from 'node:net'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { at, listAt, objectAt } from '../../lib/json/json.ts'
import { listNames, type Service, type Story } from './story.ts'

export type Line = {
  readonly service: string
  /** Each start of a probe has its own ID. */
  readonly run: string
  readonly name: string
  readonly value: string
}

const LIMIT_FLAGS: Readonly<Record<string, string>> = { nofile: 'n', core: 'c' }
/** The files of both versions of cgroups that show a key's effect. */
const CONTROLS = {
  mem_limit: 'memory.max,memory/memory.limit_in_bytes',
  cpus: 'cpu.max,cpu/cpu.cfs_quota_us',
  pids_limit: 'pids.max,pids/pids.max',
}

export class Channel {
  readonly folder: string
  readonly #journal: Socket
  readonly #lines: Line[] = []
  #orders = 0

  constructor(folder: string, story: Story) {
    this.folder = folder
    mkdirSync(folder, { recursive: true })
    execFileSync('mkfifo', ['-m', '666', 'journal', 'bell'], { cwd: folder })
    for (const service of story.services) {
      const own = join(folder, service.name)
      mkdirSync(join(own, 'www'), { recursive: true })
      for (const pipe of ['journal', 'bell']) linkSync(join(folder, pipe), join(own, pipe))
      writeFileSync(join(own, 'www', 'index.html'), `I am ${service.name}.\n`)
      writeFileSync(join(own, 'plan'), formatPlan(story, service))
      writeFileSync(join(own, 'order'), 'none\n')
    }
    execFileSync('chmod', ['-R', 'a+rX', folder])
    // A pipe that is also open for writing does not end with its last probe.
    const fd = openSync(join(folder, 'journal'), constants.O_RDWR | constants.O_NONBLOCK)
    this.#journal = new Socket({ fd, readable: true, writable: false })
    createInterface({ input: this.#journal }).on('line', (line) => {
      const [service = '', run = '', name = '', ...value] = line.split('\t')
      this.#lines.push({ service, run, name, value: value.join(' ').trim() })
    })
  }

  /** Gives the running probes of a service an order. Returns a function that counts their answers. */
  order(service: string, verb: 'answer' | 'look' | 'write' | 'crash'): () => number {
    const order = `${verb} ${++this.#orders}`
    const path = join(this.folder, service, 'order')
    writeFileSync(`${path}.new`, `${order}\n`)
    chmodSync(`${path}.new`, 0o644)
    renameSync(`${path}.new`, path)
    return () =>
      this.#lines.filter(({ name, value }) => name === 'answer' && value === order).length
  }

  /** Wakes the probes that wait. A busy probe misses this, so ring until it answers. */
  ring(): void {
    closeSync(openSync(join(this.folder, 'bell'), constants.O_RDWR | constants.O_NONBLOCK))
  }

  /** Counts the connections that have failed since the last call of `take`. */
  countRefusals(): number {
    return this.#lines.filter(({ value }) => value.includes("can't connect")).length
  }

  /** Returns what the probes have said since the last call. */
  take(): readonly Line[] {
    return this.#lines.splice(0).filter(({ name }) => name !== 'answer')
  }

  close(): void {
    this.#journal.destroy()
  }
}

/** Limits and sizes are only read if the file sets them, because their defaults are the machine's. */
function formatPlan(story: Story, { name, port, isJob, keys, mounts }: Service): string {
  const sysctls = Object.keys(objectAt(keys, 'sysctls'))
  const hasSize = (target: string): boolean =>
    [...listAt(keys, 'volumes'), ...listAt(keys, 'tmpfs')]
      .map((each) => JSON.stringify(each))
      .some((each) => each.includes(target) && each.includes('size'))
  const plan = {
    service: [name],
    port: [port],
    is_job: [isJob],
    paths: mounts.map(({ target }) => target),
    names: story.services
      .filter((each) => !each.isJob)
      .flatMap((each) => listNames(story, each).map((host) => `${host}:${each.port}`)),
    hosts: 'extra_hosts' in keys ? ['far'] : [],
    limits: Object.keys(objectAt(keys, 'ulimits')).map((limit) => LIMIT_FLAGS[limit]),
    settings: [
      ...sysctls.map((key) => `/proc/sys/${key.replaceAll('.', '/')}`),
      ...('oom_score_adj' in keys ? ['/proc/self/oom_score_adj'] : []),
    ],
    controls: Object.entries(CONTROLS).flatMap(([key, files]) => (at(keys, key) ? [files] : [])),
    sized: ['/dev/shm', ...mounts.map(({ target }) => target).filter(hasSize)],
  }
  return Object.entries(plan)
    .map(([key, words]) => `${key}='${words.join(' ')}'\n`)
    .join('')
}
