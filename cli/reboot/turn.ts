/** One machine's turn in a rolling reboot: its drain, its reboot, and its return to work. */

import { MINUTE_MS, SECOND_MS } from '../../lib/clock.ts'
import { messageOf, SwarmError } from '../../lib/errors.ts'
import { withTimeout } from '../../lib/io/timeout.ts'
import { type Json, type JsonObject, listAt, textAt } from '../../lib/json/json.ts'
import { quote } from '../../lib/shell/quote.ts'
import type { World } from '../command.ts'
import { formatProblems, type Problem } from '../machine/checks.ts'
import type { Login } from '../machine/login.ts'
import type { Progress } from '../machine/progress.ts'
import { askDaemon, callDaemon, readOperation, updateNode } from '../machine/remote-daemon.ts'
import { nameOfNode } from '../machine/removal-checks.ts'
import { type Managers, pause } from '../upgrade/managers.ts'
import {
  isManager,
  isReachable,
  judgeRestart,
  listIncluded,
  type Skipping,
} from '../upgrade/plan.ts'
import { isSettling, judgeDrain, listPausing, type Scene } from './drain.ts'
import { hasTurn, judgeOtherRun, type Mark, withMark } from './marks.ts'

const BOOT_ID = '/proc/sys/kernel/random/boot_id'
/** A task that can run nowhere else stops by itself after 30 s. */
const STALL_MS = 45 * SECOND_MS
/** After an hour, a drain stops all tasks. */
const DRAIN_MS = 50 * MINUTE_MS
const SETTLE_MS = 2 * MINUTE_MS
const ANSWER_MS = 15 * SECOND_MS
const LOGIN_PAUSE_MS = 3 * SECOND_MS

export type Reboot = Skipping & {
  readonly world: World
  readonly progress: Progress
  readonly managers: Managers
  readonly timeoutMs: number
  readonly isForced: boolean
}

export async function readBootId(login: Login): Promise<string> {
  const output = await login.run('reading the boot ID', `cat ${BOOT_ID}`)
  return output.trimEnd().split('\n').at(-1) ?? ''
}

export class Turn {
  readonly #login: Login
  readonly #node: Json
  readonly #id: string
  readonly #name: string
  readonly #job: Reboot
  #mark: Mark
  #lookMs = 0

  constructor(login: Login, node: Json, mark: Mark, job: Reboot) {
    this.#login = login
    this.#node = node
    this.#id = textAt(node, 'ID')
    this.#name = nameOfNode(node)
    this.#mark = mark
    this.#job = job
  }

  /**
   * `nodes` are all nodes of the swarm. A host that has been rebooted already is only put to work.
   */
  async run(nodes: readonly Json[]): Promise<void> {
    const { progress } = this.#job
    if ((await readBootId(this.#login)) === this.#mark.bootId) {
      const hasOthers = nodes.some((each) => each !== this.#node && takesTasks(each))
      if (hasOthers) await progress.during(this.#name, 'draining', (tell) => this.#drain(tell))
      else
        progress.say(this.#name, 'no other node takes tasks, so its tasks stop during the reboot')
      await progress.during(this.#name, 'checking the other nodes', () => this.#checkOthers())
      await progress.during(this.#name, 'rebooting', () => this.#reboot())
    }
    await this.#restore({ ...this.#mark, bootId: '' })
    await progress.during(this.#name, 'waiting for tasks and mirrors', () => this.#settle())
    progress.say(this.#name, 'is back')
  }

  async #drain(tell: (text: string) => void): Promise<void> {
    const { world, progress, isForced } = this.#job
    const pausing = listPausing(await this.#readScene(), this.#id).join(', ')
    if (pausing)
      progress.say(this.#name, `these services pause while their volumes move: ${pausing}`)
    const availability = textAt(this.#node, 'Spec', 'Availability')
    if (availability !== 'drain') this.#mark = { ...this.#mark, availability }
    await this.#update((spec) => ({ ...withMark(spec, this.#mark), Availability: 'drain' }))
    const untilMs = world.nowMs() + DRAIN_MS
    for (let movedMs = world.nowMs(); ; await pause(world, this.#lookMs)) {
      const { left, isMoving } = judgeDrain(await this.#readScene(), this.#id)
      if (left.length === 0) return
      tell(`${left.length} left`)
      if (isMoving) movedMs = world.nowMs()
      if (world.nowMs() < Math.min(movedMs + STALL_MS, untilMs)) continue
      const list = left.map((each) => `\n  ${each}`).join('')
      if (isForced) return progress.say(this.#name, `these stop during the reboot:${list}`)
      await this.#restore(this.#mark)
      throw new SwarmError(
        'failed-precondition',
        `${this.#name}: the drain is blocked, so it was undone, and the host was not rebooted. These have not moved:${list}\n  Fix: see 'tsswarm service ps' and 'tsswarm volume status', or add --force to let them stop during the reboot`,
      )
    }
  }

  /** A drain can be long. Meanwhile, a node may have failed, or another run may have taken one. */
  async #checkOthers(): Promise<void> {
    const { world, managers, skipped } = this.#job
    const others = { skipped: new Set([...skipped, this.#id]) }
    const judge = (nodes: readonly Json[]): readonly Problem[] => [
      ...judgeRestart(
        nodes,
        others,
        nodes.filter((node) => textAt(node, 'ID') === this.#id),
      ),
      ...judgeOtherRun(listIncluded(nodes, others).filter(hasTurn), world.nowMs()),
    ]
    try {
      await managers.awaitNodes(judge, MINUTE_MS)
    } catch (cause) {
      // The managers may have lost their quorum.
      const state = await this.#restore(this.#mark).then(
        () => 'the drain was undone',
        () => 'its node stays drained',
      )
      const message = `${messageOf(cause)}\n${this.#name}: the host was not rebooted, and ${state}`
      throw new SwarmError('failed-precondition', message, { cause })
    }
  }

  async #reboot(): Promise<void> {
    const { world, managers, timeoutMs } = this.#job
    const reply = isManager(this.#node) ? await this.#get('/swarm/unlockkey') : undefined
    const script = `[ "$(cat ${BOOT_ID})" != ${quote(this.#mark.bootId)} ] || systemctl --no-block reboot`
    await this.#login.run('the reboot', script).catch((error: unknown) => {
      // The host can be faster than its answer.
      if (!(error instanceof SwarmError && error.retriable)) throw error
    })
    const untilMs = world.nowMs() + timeoutMs
    const lacking = (cause: string): Problem => ({
      host: this.#name,
      cause: `it has not come back within ${Math.round(timeoutMs / 1_000)} s: ${cause}`,
      fix: "look at it in your provider's console, or give it more time with --timeout",
    })
    for (;;) {
      await this.#sleep(LOGIN_PAUSE_MS)
      const lack = await this.#findLack(textAt(reply, 'UnlockKey')).catch(messageOf)
      if (lack === undefined) break
      if (world.nowMs() >= untilMs) refuseWith(lacking(lack))
    }
    await managers.awaitNodes((nodes) => {
      const node = nodes.find((each) => textAt(each, 'ID') === this.#id)
      const state = textAt(node, 'Status', 'State')
      if (state !== 'ready') return [lacking(`its node is ${state}`)]
      return isManager(node) && !isReachable(node) ? [lacking('its manager is unreachable')] : []
    }, untilMs - world.nowMs())
  }

  /** Returns why the host is not back yet. */
  async #findLack(key: string): Promise<string | undefined> {
    // A host that is off does not close its connections.
    const silence = (): Error => new Error('it does not answer')
    const read = (): Promise<string> => withTimeout(readBootId(this.#login), ANSWER_MS, silence)
    const bootId = await read().catch(() => this.#login.reopen().then(read))
    if (bootId === this.#mark.bootId) return 'it is still shutting down'
    const state = textAt(await askDaemon(this.#login, '/info'), 'Swarm', 'LocalNodeState')
    if (state === 'locked')
      await callDaemon(this.#login, 'POST', '/swarm/unlock', { UnlockKey: key })
    return state === 'active' ? undefined : `its daemon is ${state}`
  }

  /** Ends the drain, unless the node was drained before, or somebody has changed that since. */
  #restore(mark: Mark): Promise<void> {
    return this.#update((spec) => ({
      ...withMark(spec, { ...mark, availability: '' }),
      Availability: (spec['Availability'] === 'drain' && mark.availability) || spec['Availability'],
    }))
  }

  /** The next drain must not stop the last task of a global service before this node has its own. */
  async #settle(): Promise<void> {
    const { world } = this.#job
    const untilMs = world.nowMs() + SETTLE_MS
    await this.#sleep(SECOND_MS)
    while (world.nowMs() < untilMs && isSettling(await this.#readScene(), this.#id))
      await pause(world, this.#lookMs)
  }

  async #readScene(): Promise<Scene> {
    const { world, managers } = this.#job
    const startMs = world.nowMs()
    const scene = {
      tasks: listAt(await this.#get('/tasks')),
      services: listAt(await this.#get('/services')),
      volumes: await managers.awaitAnswer((login) => readOperation(login, 'GET /volumes')),
    }
    this.#lookMs = world.nowMs() - startMs
    return scene
  }

  #get(path: string): Promise<Json> {
    return this.#job.managers.awaitAnswer((login) => askDaemon(login, path))
  }

  async #update(edit: (spec: JsonObject) => JsonObject): Promise<void> {
    await this.#job.managers.ask((login) => updateNode(login, this.#id, edit))
  }

  #sleep(ms: number): Promise<void> {
    return this.#job.world.sleep(ms, new AbortController().signal)
  }
}

function takesTasks(node: Json): boolean {
  return (
    textAt(node, 'Status', 'State') === 'ready' && textAt(node, 'Spec', 'Availability') === 'active'
  )
}

function refuseWith(problem: Problem): never {
  throw new SwarmError('deadline-exceeded', formatProblems([problem]))
}
