/**
 * Runs the keepalived that holds the floating address, and starts it again after a crash. It
 * outlives the keeper. This file tells it whether the router serves, calls the provider's hook, and
 * passes a former holder's connections on. `engine/router/floating.ts` decides all of that. The
 * relay of `engine/router/vrrp-relay.ts` runs beside keepalived, and outlives the keeper too.
 */
import { spawn } from 'node:child_process'
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, rmSync, statSync } from 'node:fs'
import { networkInterfaces } from 'node:os'
import { join } from 'node:path'
import { tableName } from '../../engine/network/names.ts'
import {
  type FloatingPlace,
  FloatingState,
  formatKeepalived,
  formatPassingOn,
  getRouterId,
  RIVAL_MESSAGE,
} from '../../engine/router/floating.ts'
import { listRelayArguments } from '../../engine/router/vrrp-relay.ts'
import { DEFAULT_PATH } from '../../lib/docker/defaults.ts'
import { messageOf } from '../../lib/errors.ts'
import { findJsonFile } from '../../lib/io/json-file.ts'
import { KeyedLock } from '../../lib/io/keyed-lock.ts'
import { readText } from '../../lib/io/read-text.ts'
import { replaceFile } from '../../lib/io/safe-file.ts'
import type { Log } from '../../lib/log.ts'
import type { CommandRunner } from './command-runner.ts'
import type { HostPaths } from './host-paths.ts'
import {
  endProcess,
  identityOf,
  isAlive,
  type ProcessIdentity,
  readProcessIdentity,
} from './process-identity.ts'
import { type FloatingStatus, readFloatingPlace } from './protocol.ts'
import { rotateLog } from './rotate-log.ts'

const CHECK_MS = 250
/** This often, keepalived is started again, and the host's addresses are read without a cause. */
const RETRY_MS = 2_000
/** Another program may flush the firewall. */
const RULES_MS = 30_000
const COMMAND_MS = 20_000
const LOG_BYTES_MAX: number = 1024 * 1024
const SAID_LENGTH_MAX = 300
const MISSING = 'keepalived is not installed: install the package keepalived'
const NO_RELAY = 'the floating address cannot use UDP'

export type KeepalivedOptions = {
  readonly paths: HostPaths
  readonly commands: Pick<CommandRunner, 'run'>
  readonly isServing: () => Promise<boolean>
  readonly log: Log
}

export class Keepalived {
  readonly #options: KeepalivedOptions
  readonly #lock = new KeyedLock()
  readonly #written = new Map<string, string>()
  #place: FloatingPlace | undefined
  #process: ProcessIdentity | undefined
  #relay: ProcessIdentity | undefined
  #relayStartMs = 0
  #state = new FloatingState()
  #isHeld = false
  #logBytes: number
  #retryMs = 0
  #startMs = 0
  #rules = { text: '', untilMs: 0 }
  #errors = { start: '', hook: '', rules: '', relay: '' }
  #timer: NodeJS.Timeout | undefined

  constructor(options: KeepalivedOptions) {
    this.#options = options
    this.#place = findJsonFile(this.#pathOf('place.json'), readFloatingPlace)
    this.#process = findJsonFile(this.#pathOf('started.json'), readProcessIdentity)
    this.#relay = findJsonFile(this.#pathOf('relay.json'), readProcessIdentity)
    this.#logBytes = statSync(options.paths.floatingLog, { throwIfNoEntry: false })?.size ?? 0
    // A new keeper cannot know whether the former holder still has connections.
    this.#watch(0, true)
  }

  /** Without a place, keepalived ends, and the host gives the address up. */
  set(place: FloatingPlace | undefined): Promise<FloatingStatus> {
    return this.#lock.run('', async () => {
      const before = this.#place
      if (before?.address !== place?.address || before?.device !== place?.device) await this.#stop()
      if (JSON.stringify(place) !== JSON.stringify(this.#place)) {
        this.#place = place
        await this.#check(false)
      }
      const { start, hook, rules, relay } = this.#errors
      const lacksVrrp = this.#isHeld && !existsSync(this.#pathOf('heard'))
      // Routers that hear each other's VRRP need no relay.
      const error = start || (this.#isHeld && hook) || (lacksVrrp && relay) || rules
      return { isHeld: this.#isHeld, error, pid: this.#process?.pid ?? 0, lacksVrrp }
    })
  }

  #watch(afterMs: number, hasHeardRival = false): void {
    clearTimeout(this.#timer)
    if (this.#place === undefined) return
    const check = (): void => void this.#lock.run('', () => this.#check(hasHeardRival))
    this.#timer = setTimeout(check, afterMs)
  }

  async #check(hasHeardRival: boolean): Promise<void> {
    const place = this.#place
    if (place === undefined) return
    try {
      await this.#step(place, hasHeardRival)
    } catch (error) {
      this.#errors.start = `keepalived cannot be run: ${messageOf(error)}`
    }
    this.#watch(CHECK_MS)
  }

  async #step(place: FloatingPlace, hasHeardRival: boolean): Promise<void> {
    const isServing = await this.#options.isServing()
    const nowMs = performance.now()
    const isDue = nowMs >= this.#retryMs
    if (isDue) this.#retryMs = nowMs + RETRY_MS
    const news = this.#readLog()
    // keepalived logs a change just before it makes it, so the next check looks again.
    if (news !== '') this.#retryMs = 0
    if (news !== '' || isDue) this.#isHeld = hasAddress(place.address)
    const { weight, passesOn, callsHook } = this.#state.step(place, {
      nowMs,
      isServing,
      isHeld: this.#isHeld,
      hasHeardRival: hasHeardRival || news.includes(RIVAL_MESSAGE),
    })
    this.#write('place.json', JSON.stringify(place))
    this.#write('weight', `${weight}\n`)
    const isChanged = this.#write(
      'keepalived.conf',
      formatKeepalived(place, this.#pathOf('weight')),
    )
    await this.#keepRelay(place, nowMs)
    if (callsHook) void this.#callHook(place)
    await this.#setRules(passesOn ? place : undefined, nowMs)
    if (this.#process === undefined || !isAlive(this.#process)) {
      if (nowMs >= this.#startMs) await this.#start(place, nowMs)
    } else if (isChanged) process.kill(this.#process.pid, 'SIGHUP')
    else if (nowMs >= this.#startMs) this.#errors.start = ''
  }

  async #start(place: FloatingPlace, nowMs: number): Promise<void> {
    const { paths } = this.#options
    this.#startMs = nowMs + RETRY_MS
    if (this.#process !== undefined)
      this.#errors.start = `keepalived has ended: see the reason in ${paths.floatingLog}`
    await this.#dropAddress(place)
    const args = [
      ...['--dont-fork', '--vrrp', '--log-console', '--no-syslog'],
      `--use-file=${this.#pathOf('keepalived.conf')}`,
      ...['pid', 'vrrp_pid'].map((name) => `--${name}=${this.#pathOf(name)}`),
    ]
    for (const name of ['pid', 'vrrp_pid']) rmSync(this.#pathOf(name), { force: true })
    this.#process = this.#spawn(['keepalived', ...args], 'started.json')
    if (this.#process === undefined) this.#errors.start = MISSING
  }

  async #keepRelay(place: FloatingPlace, nowMs: number): Promise<void> {
    const args = listRelayArguments(place, getRouterId(place.address), this.#pathOf('heard'))
    if (this.#write('relay.arguments', args.join('\n'))) await this.#stopRelay()
    if (place.peers.length === 0 || nowMs < this.#relayStartMs) return
    this.#errors.relay = ''
    if (this.#relay !== undefined && isAlive(this.#relay)) return
    if (this.#relay !== undefined)
      this.#errors.relay = `${NO_RELAY}: see the reason in ${this.#options.paths.floatingLog}`
    this.#relayStartMs = nowMs + RETRY_MS
    this.#relay = this.#spawn(['perl', ...args], 'relay.json')
    if (this.#relay === undefined) this.#errors.relay = `${NO_RELAY}: install perl`
    // The relay gets keepalived's priority, so that a busy host does not seem dead.
    else await this.#run(['renice', '-n', '-20', '-p', String(this.#relay.pid)])
  }

  async #stopRelay(): Promise<void> {
    await endProcess(this.#relay)
    rmSync(this.#pathOf('relay.json'), { force: true })
    this.#relay = undefined
    this.#relayStartMs = 0
    this.#errors.relay = ''
  }

  /** Returns undefined if the program is not installed. */
  #spawn([program = '', ...args]: readonly string[], record: string): ProcessIdentity | undefined {
    const log = openSync(this.#options.paths.floatingLog, 'a', 0o600)
    const child = spawn(program, args, {
      cwd: '/',
      detached: true,
      env: { PATH: process.env['PATH'] ?? DEFAULT_PATH },
      stdio: ['ignore', log, log],
    })
    closeSync(log)
    child.on('error', () => undefined).unref()
    if (child.pid === undefined) return undefined
    const identity = identityOf(child.pid)
    this.#write(record, JSON.stringify(identity))
    return identity
  }

  async #stop(): Promise<void> {
    const place = this.#place
    if (place === undefined) return
    await endProcess(this.#process)
    await this.#dropAddress(place)
    await this.#setRules(undefined, Number.POSITIVE_INFINITY)
    // The relay ends last, so that it passes keepalived's farewell on.
    await this.#stopRelay()
    rmSync(this.#options.paths.floatingDirectory, { recursive: true, force: true })
    this.#written.clear()
    this.#place = undefined
    this.#process = undefined
    this.#state = new FloatingState()
    this.#startMs = 0
    this.#errors = { start: '', hook: '', rules: '', relay: '' }
  }

  /** A keepalived that was killed leaves the address behind. */
  async #dropAddress({ address, device }: FloatingPlace): Promise<void> {
    await this.#run(['ip', 'address', 'delete', `${address}/32`, 'dev', device])
    this.#isHeld = false
  }

  async #setRules(place: FloatingPlace | undefined, nowMs: number): Promise<void> {
    const text = formatPassingOn(`${tableName(this.#options.paths.hash)}-floating`, place)
    if (text === this.#rules.text && nowMs < this.#rules.untilMs) return
    this.#rules = { text, untilMs: performance.now() + RULES_MS }
    const said = await this.#run(['nft', '-f', '-'], text)
    this.#errors.rules =
      said && `a handover of the floating address would break connections: ${said}`
  }

  async #callHook({ hook, address }: FloatingPlace): Promise<void> {
    const state = this.#state
    const said = await this.#run([hook, address])
    state.noteHook(said !== '', performance.now())
    const error = said && `the hook could not move the floating address here: ${said}`
    if (error !== '' && error !== this.#errors.hook) this.#options.log.error({ hook }, error)
    this.#errors.hook = error
  }

  /** Returns why the command has failed, or an empty text. */
  #run(argv: readonly string[], input = ''): Promise<string> {
    const key = `floating ${argv[0]}`
    return this.#options.commands
      .run({ kind: 'run', key, argv, input, timeoutMs: COMMAND_MS })
      .then(
        ({ exitCode, stdout, stderr }) =>
          exitCode === 0
            ? ''
            : (stderr.trim() || stdout.trim() || `exit status ${exitCode}`).slice(-SAID_LENGTH_MAX),
        messageOf,
      )
  }

  /** Returns what keepalived has logged since the last call. */
  #readLog(): string {
    const path = this.#options.paths.floatingLog
    const bytes = statSync(path, { throwIfNoEntry: false })?.size ?? 0
    if (bytes === this.#logBytes) return ''
    const all = bytes === 0 ? Buffer.alloc(0) : readFileSync(path)
    const news = all.toString('utf8', all.length < this.#logBytes ? 0 : this.#logBytes)
    this.#logBytes = all.length
    rotateLog({ path, bytesMax: LOG_BYTES_MAX })
    return news
  }

  /** Returns whether the file has changed. */
  #write(name: string, text: string): boolean {
    if (this.#written.get(name) === text) return false
    const path = this.#pathOf(name)
    const isSame = readText(path) === text
    mkdirSync(this.#options.paths.floatingDirectory, { recursive: true, mode: 0o700 })
    replaceFile(path, text)
    this.#written.set(name, text)
    return !isSame
  }

  #pathOf(name: string): string {
    return join(this.#options.paths.floatingDirectory, name)
  }
}

function hasAddress(wanted: string): boolean {
  return Object.values(networkInterfaces()).some((all) =>
    all?.some(({ address }) => address === wanted),
  )
}
