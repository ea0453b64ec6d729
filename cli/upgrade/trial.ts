/**
 * Upgrades one node. It starts the trial on the host (`trial-script.ts`), watches the node
 * (`health.ts`), and gives the verdict. After a failure, it checks the previous version.
 */

import { toOwnVersion } from '../../lib/docker/engine-version.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { type Json, labelsAt, listAt, textAt } from '../../lib/json/json.ts'
import { matchesNodeLabel } from '../../rules/routes/route.ts'
import type { World } from '../command.ts'
import { readKeys } from '../machine/facts.ts'
import type { Login } from '../machine/login.ts'
import { forAll } from '../machine/prepare.ts'
import type { Progress } from '../machine/progress.ts'
import { askDaemon, readOperation, socketOf } from '../machine/remote-daemon.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { listLeaderless, type Swarm } from './fences.ts'
import { judgeHealth, listRunning, pidOf, type Sight } from './health.ts'
import { type Managers, pause } from './managers.ts'
import { isManager, type Plan, versionOf } from './plan.ts'
import {
  DETAILS_SCRIPT,
  formatPause,
  formatStart,
  formatStateScript,
  formatVerdict,
  formatWord,
  HAND_OVER_SCRIPT,
  type HostState,
  parseHostState,
  RESUME_SCRIPT,
} from './trial-script.ts'

const PAUSE_WAIT_MS = 15_000
const PREVIOUS_WAIT_MS = 120_000
const PREVIOUS_STEADY_MS = 3_000

export type Upgrade = Plan & {
  readonly world: World
  readonly progress: Progress
  readonly managers: Managers
  /** The login of each node that is not left out, by its ID. */
  readonly logins: ReadonlyMap<string, Login>
  /** The folder on each host that holds the unpacked release. */
  readonly upload: string
  readonly timeoutMs: number
  readonly monitorMs: number
}

export class Trial {
  readonly #login: Login
  /** The node as it was before the trial. */
  readonly #node: Json
  readonly #name: string
  readonly #job: Upgrade
  readonly #paused = new Map<string, Login>()
  #lookMs = 0

  constructor(login: Login, node: Json, job: Upgrade) {
    this.#login = login
    this.#node = node
    this.#name = nameOfNode(node)
    this.#job = job
  }

  /** Returns once the node has the new version for good. Throws if it has not. */
  async run(): Promise<void> {
    try {
      await this.#run()
    } finally {
      // An agent that misses this ends its pause by itself.
      const paused = [...this.#paused.values()]
      await Promise.allSettled(paused.map((login) => login.run('ending the pause', RESUME_SCRIPT)))
    }
  }

  async #run(): Promise<void> {
    const { target, progress } = this.#job
    const { phase } = await progress.during(this.#name, 'installing', () => this.#install())
    const lack = phase === 'installed' ? await this.#try() : ''
    const end = await this.#awaitState((each) => each.phase === 'kept' || each.reason !== '')
    if (end.phase !== 'kept') throw await this.#explainFailure(lack)
    for (const note of await this.#readDetails()) progress.say(this.#name, note)
    progress.say(this.#name, `runs ${toOwnVersion(target.version)}`)
  }

  async #install(): Promise<HostState> {
    const { managers, target, upload, timeoutMs, monitorMs } = this.#job
    const reply = isManager(this.#node) ? await managers.get('/swarm/unlockkey') : undefined
    const socket = socketOf(this.#login)
    const script = formatStart({ upload, version: target.version, socket, timeoutMs, monitorMs })
    await this.#login.run('starting the upgrade', script, `${textAt(reply, 'UnlockKey')}\n`)
    return this.#awaitState(({ phase }) => phase !== 'installing')
  }

  /** Has the units restarted, and watches the node. Returns what it lacked at the last look. */
  async #try(): Promise<string> {
    const { managers, progress } = this.#job
    let swarm: Swarm
    try {
      // The installer may have fetched packages for minutes.
      swarm = await managers.readSwarm(await managers.awaitHealthy(this.#job))
      await this.#handOver(swarm)
      await this.#pauseOthers(swarm)
    } catch (error) {
      await this.#tell(formatVerdict('the swarm is not healthy'))
      return messageOf(error)
    }
    await this.#tell(formatWord('go'))
    return progress.during(this.#name, 'restarting and watching the node', () => this.#watch(swarm))
  }

  /** Sends the router's new clients to other routers, in case the new version breaks it. */
  async #handOver({ nodes }: Swarm): Promise<void> {
    const { managers, progress } = this.#job
    const settings = await managers.ask((login) => readOperation(login, 'GET /routing'))
    const { NodeLabel = '' } = settings.Spec
    const routers = nodes.filter(
      (node) =>
        textAt(node, 'ID') !== textAt(this.#node, 'ID') &&
        textAt(node, 'Status', 'State') === 'ready' &&
        textAt(node, 'Spec', 'Availability') !== 'drain' &&
        matchesNodeLabel(NodeLabel, (key) => labelsAt(node, 'Spec', 'Labels').get(key)),
    )
    // A load balancer would take the only router out of use too.
    if (routers.length === 0) return
    await progress.during(this.#name, 'handing its clients over', () =>
      this.#login.run('handing the clients over', HAND_OVER_SCRIPT),
    )
  }

  /** Has the other nodes put their fences off, if this restart takes the quorum away. */
  async #pauseOthers(swarm: Swarm): Promise<void> {
    const { world, managers, logins, timeoutMs, monitorMs } = this.#job
    await forAll(listLeaderless(this.#node, swarm), async (id) => {
      const login = logins.get(id)
      if (!login) return
      this.#paused.set(id, login)
      await login.run('pausing the agent', formatPause(timeoutMs + monitorMs))
    })
    const isLate = (node: Json): boolean =>
      this.#paused.has(textAt(node, 'ID')) && textAt(node, 'Status', 'State') !== 'disconnected'
    const untilMs = world.nowMs() + PAUSE_WAIT_MS
    for (let late = swarm.nodes.find(isLate); late !== undefined;) {
      if (world.nowMs() >= untilMs)
        throw new SwarmError('unavailable', `${nameOfNode(late)} has not put off its fences`)
      await pause(world)
      late = listAt(await managers.get('/nodes')).find(isLate)
    }
  }

  /** The host ends the trial when the time is over, so this loop needs no limit. */
  async #watch({ tasks: all, services }: Swarm): Promise<string> {
    const nodeId = textAt(this.#node, 'ID')
    const tasks = listRunning(all).filter((task) => textAt(task, 'NodeID') === nodeId)
    const { world, target, monitorMs } = this.#job
    let wasHealthy = false
    let sinceMs: number | undefined
    let lack = ''
    for (; ; await pause(world, this.#lookMs)) {
      const state = await this.#readState(tasks.map(pidOf))
      if (!state.isBusy || state.reason !== '') return lack
      if (state.phase !== 'trying') continue
      const sight = await this.#look(state)
      const health = judgeHealth(sight, { version: target.version, tasks, services, wasHealthy })
      lack = health.kind === 'waiting' ? health.reason : ''
      sinceMs = health.kind === 'healthy' ? (sinceMs ?? world.nowMs()) : undefined
      if (health.kind === 'broken' || world.nowMs() - (sinceMs ?? Infinity) >= monitorMs) {
        await this.#tell(formatVerdict(health.kind === 'broken' ? health.reason : undefined))
        return ''
      }
      if (health.kind === 'healthy' && !wasHealthy) {
        await this.#tell(formatWord('healthy'))
        this.#job.progress.say(this.#name, 'is healthy, and has to stay so')
        wasHealthy = true
      }
    }
  }

  async #look(state: HostState): Promise<Sight> {
    const { managers } = this.#job
    try {
      await askDaemon(this.#login, '/info')
    } catch {
      return { kind: 'silent', reason: 'its daemon does not answer' }
    }
    try {
      const node = await managers.get(`/nodes/${textAt(this.#node, 'ID')}`, this.#login)
      // A manager must show that its own store is up to date.
      const tasks = await (isManager(this.#node)
        ? askDaemon(this.#login, this.#tasksPath)
        : managers.get(this.#tasksPath))
      return { kind: 'seen', node, tasks: listAt(tasks), state }
    } catch (error) {
      return { kind: 'unseen', reason: messageOf(error) }
    }
  }

  async #explainFailure(lack: string): Promise<SwarmError> {
    const { target, progress } = this.#job
    const previous = toOwnVersion(versionOf(this.#node))
    const { phase, reason } = await progress.during(this.#name, `putting ${previous} back`, () =>
      this.#awaitState((each) => each.phase === 'taken-back'),
    )
    const details = await this.#readDetails()
    const trouble =
      phase === 'taken-back'
        ? await progress.during(this.#name, `checking ${previous}`, () => this.#checkPrevious())
        : 'the upgrade was ended on the host'
    const lines = [
      `${this.#name}: the upgrade to ${toOwnVersion(target.version)} has failed, because ${reason || trouble}`,
      ...(lack === '' ? [] : [`At the last look: ${lack}`]),
      ...details.map((line) => `  ${line}`),
      trouble === undefined
        ? `${this.#name} is healthy with ${previous} again.`
        : `${this.#name} needs your help (${trouble}): see 'journalctl -u tsswarm' on the host.`,
    ]
    return new SwarmError('failed-precondition', lines.join('\n'))
  }

  /** Returns undefined once one daemon of the previous version has stayed healthy, or else why not. */
  async #checkPrevious(): Promise<string | undefined> {
    const { world } = this.#job
    const wanted = { version: versionOf(this.#node), tasks: [], services: [], wasHealthy: false }
    const untilMs = world.nowMs() + PREVIOUS_WAIT_MS
    let healthyPid: number | undefined
    for (let sinceMs = 0; ; await pause(world, this.#lookMs)) {
      const state = await this.#readState()
      const health = judgeHealth(await this.#look(state), wanted)
      const nowMs = world.nowMs()
      const isSteady = health.kind === 'healthy' && state.daemonPid === healthyPid
      if (!isSteady) sinceMs = nowMs
      else if (nowMs - sinceMs >= PREVIOUS_STEADY_MS) return undefined
      healthyPid = health.kind === 'healthy' ? state.daemonPid : undefined
      if (nowMs >= untilMs) return health.kind === 'healthy' ? 'its daemon exits' : health.reason
    }
  }

  /** Returns the host's state once it is as wanted, or once the trial has ended in any way. */
  async #awaitState(isReached: (state: HostState) => boolean): Promise<HostState> {
    for (; ; await pause(this.#job.world, this.#lookMs)) {
      const state = await this.#readState()
      if (!state.isBusy || isReached(state)) return state
    }
  }

  async #readState(pids: readonly number[] = []): Promise<HostState> {
    const { world } = this.#job
    const startMs = world.nowMs()
    const state = await readHostState(this.#login, pids)
    this.#lookMs = world.nowMs() - startMs
    return state
  }

  async #readDetails(): Promise<readonly string[]> {
    return readKeys(await this.#login.run('reading the log', DETAILS_SCRIPT)).all('line')
  }

  async #tell(script: string): Promise<void> {
    await this.#login.run('the upgrade', script)
  }

  get #tasksPath(): string {
    const filters = { node: [textAt(this.#node, 'ID')], 'desired-state': ['running'] }
    return `/tasks?filters=${encodeURIComponent(JSON.stringify(filters))}`
  }
}

export async function readHostState(
  login: Login,
  pids: readonly number[] = [],
): Promise<HostState> {
  return parseHostState(await login.run('looking at the host', formatStateScript(pids)))
}
