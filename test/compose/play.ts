/**
 * Plays stories on a system, which is Docker Compose or tsswarm, and returns the facts of each step.
 * The stories run side by side, and share one reboot.
 */
import { execFile } from 'node:child_process'
import { chmodSync, chownSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import { type CliResult, sleep, waitFor } from '../../deploy/quickstart/cluster.ts'
import { messageOf } from '../../lib/errors.ts'
import { listAt, textAt } from '../../lib/json/json.ts'
import { Channel } from './channel.ts'
import { type Facts, toFacts } from './facts.ts'
import type { Files, Service, Story } from './story.ts'

export type Project = {
  readonly name: string
  readonly file: string
  readonly env: Readonly<Record<string, string>>
}

export type System = {
  /** The projects are created here. */
  readonly folder: string
  /** Returns the path of the host's network namespace. */
  namespace(): string
  deploy(project: Project): Promise<CliResult>
  remove(project: Project): Promise<CliResult>
  /** Returns the service of each running container, or undefined while one starts or stops. */
  listRunning(project: Project): Promise<readonly string[] | undefined>
  /** Cuts the host's power, and starts it again. */
  reboot(): Promise<void>
  close(): Promise<void>
}

const BEFORE_REBOOT = ['deploy', 'write', 'repeat', 'change', 'crash'] as const
const AFTER_REBOOT = ['reboot', 'revive', 'remove', 'return'] as const
export const STEPS: readonly Step[] = [...BEFORE_REBOOT, ...AFTER_REBOOT]
export type Step = (typeof BEFORE_REBOOT | typeof AFTER_REBOOT)[number]

/** A step that fails has the fact `failure`, and is the last one. */
export type Answers = Partial<Record<Step, Facts>>

const STORIES_AT_ONCE = 10
const SETTLE_MS = 180_000
const ANSWER_MS = 2_000
const POLL_MS = 1_000
const LOOKS_MAX = 4

export async function play(system: System, stories: readonly Story[]): Promise<readonly Answers[]> {
  const players = stories.map((story) => new Player(system, story))
  const playAll = async (steps: readonly Step[]): Promise<void> => {
    const queue = players.values()
    const work = async (): Promise<void> => {
      for (const player of queue) for (const step of steps) await player.play(step)
    }
    await Promise.all(Array.from({ length: STORIES_AT_ONCE }, work))
  }
  try {
    await playAll(BEFORE_REBOOT)
    await system.reboot()
    await playAll(AFTER_REBOOT)
    return players.map(({ answers }) => answers)
  } finally {
    for (const { channel } of players) channel.close()
  }
}

class Player {
  readonly answers: Answers = {}
  readonly channel: Channel
  readonly #system: System
  readonly #story: Story
  readonly #project: Project
  readonly #hostnames: ReadonlyMap<Service, Set<string>>
  #running: readonly string[] = []
  #hasFailed = false

  constructor(system: System, story: Story) {
    this.#system = system
    this.#story = story
    this.channel = new Channel(join(system.folder, 'channels', story.name), story)
    this.#project = {
      name: story.name,
      file: join(system.folder, 'projects', story.name, 'compose.yaml'),
      env: { CHANNEL: this.channel.folder },
    }
    this.#hostnames = new Map(story.services.map((service) => [service, new Set()]))
    this.#write(story.files)
  }

  async play(step: Step): Promise<void> {
    if (this.#hasFailed) return
    try {
      await this.#act(step)
      await this.#settle()
      await this.#look()
      this.answers[step] = await this.#collect(step)
    } catch (error) {
      this.#hasFailed = true
      this.answers[step] = { failure: messageOf(error) }
    }
  }

  async #act(step: Step): Promise<void> {
    const { changed, deleted, victim } = this.#story
    if (step === 'reboot') return
    if (step === 'write') return this.#orderAll('write', this.#running)
    if (step === 'crash') {
      const victims = this.#running.filter((name) => name === victim)
      return this.#orderAll('crash', victims)
    }
    if (step === 'change') {
      this.#write(changed)
      for (const path of deleted) rmSync(join(dirname(this.#project.file), path))
    }
    const command = step === 'remove' ? 'remove' : 'deploy'
    const { exitCode, stdout, stderr } = await this.#system[command](this.#project)
    if (exitCode !== 0) throw new Error(stdout + stderr)
  }

  /** Writes the files in place, so that a mount of a single file shows the change. */
  #write(files: Files): void {
    const folder = dirname(this.#project.file)
    const { owner } = this.#story
    const list = (): readonly string[] => readdirSync(folder, { recursive: true, encoding: 'utf8' })
    mkdirSync(folder, { recursive: true })
    chownSync(folder, owner, owner)
    const known = new Set(list())
    for (const [path, text] of Object.entries(files)) {
      const isFolder = path.endsWith('/')
      mkdirSync(join(folder, isFolder ? path : dirname(path)), { recursive: true })
      if (!isFolder) writeFileSync(join(folder, path), text)
    }
    for (const path of list().filter((each) => !known.has(each))) {
      const fileMode = path.endsWith('.key') ? 0o600 : 0o644
      chmodSync(join(folder, path), path in files ? fileMode : 0o755)
      chownSync(join(folder, path), owner, owner)
    }
  }

  /** Waits until the system is at rest, and each container that it lists has a probe that answers. */
  async #settle(): Promise<void> {
    this.#running = await waitFor('the containers to come to rest', SETTLE_MS, async () => {
      const running = await this.#system.listRunning(this.#project)
      if (running !== undefined && (await this.#order('answer', running, ANSWER_MS))) return running
      await sleep(POLL_MS)
      return undefined
    })
  }

  /** A virtual IP learns of a task a moment after its start, so a refused probe looks again. */
  async #look(): Promise<void> {
    for (let count = 1; ; count++) {
      const before = this.channel.countRefusals()
      await this.#orderAll('look', this.#running)
      if (this.channel.countRefusals() === before || count === LOOKS_MAX) return
      await sleep(POLL_MS)
    }
  }

  async #orderAll(verb: 'look' | 'write' | 'crash', running: readonly string[]): Promise<void> {
    if (!(await this.#order(verb, running, SETTLE_MS)))
      throw new Error(`a probe did not answer the order to ${verb}`)
  }

  /** Returns whether all these probes have answered in time. */
  async #order(
    verb: Parameters<Channel['order']>[1],
    running: readonly string[],
    timeoutMs: number,
  ): Promise<boolean> {
    const checks = [...Map.groupBy(running, (name) => name)].map(([name, { length }]) => {
      const count = this.channel.order(name, verb)
      return () => count() === length
    })
    const answered = waitFor('the probes', timeoutMs, async () => {
      this.channel.ring()
      return checks.every((check) => check()) || undefined
    })
    return answered.catch(() => false)
  }

  async #collect(step: Step): Promise<Facts> {
    // The last words of a probe may still be in the pipe.
    await new Promise(setImmediate)
    const all = this.channel.take()
    // A simulated power cut can close a terminal before it kills the program, which then gets SIGHUP.
    const started = new Set(all.filter(({ name }) => name === 'start').map(({ run }) => run))
    const lines = all.filter(({ run }) => step !== 'reboot' || started.has(run))
    const facts: Record<string, string> = {}
    for (const [service, hostnames] of this.#hostnames) {
      const { name, keys } = service
      const count = this.#running.filter((each) => each === name).length
      Object.assign(
        facts,
        { [`${name} running`]: String(count) },
        toFacts(service, lines, hostnames),
      )
      const [port] = listAt(keys, 'ports')
      if (port === undefined || count === 0) continue
      const published = textAt(port, 'published') || textAt(port).split(':').at(-2)
      facts[`${name} port`] = await this.#fetch(`http://127.0.0.1:${published}/`)
    }
    return facts
  }

  #fetch(url: string): Promise<string> {
    const args = [`--net=${this.#system.namespace()}`, 'busybox', 'wget', '-qO-', url]
    return promisify(execFile)('nsenter', args, {
      timeout: 20_000,
      env: { PATH: process.env['PATH'] },
    }).then(
      ({ stdout }) => stdout.trim(),
      () => 'no answer',
    )
  }
}
