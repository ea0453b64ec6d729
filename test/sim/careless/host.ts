/**
 * One host of the careless operator's swarm: a real agent with the simulator's container runtime and
 * volumes. Its daemon starts and stops as in `node/node.ts`, and its keeper enforces the leases.
 */
import {
  Agent,
  type AgentInput,
  type AgentNow,
  type AgentOutput,
  type FencedTask,
} from '../../../agent/agent.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import type { AgentMessage, SessionMessage } from '../../../proto/gen/dispatcher.ts'
import type { NodeDescription } from '../../../proto/gen/objects.ts'
import type { Member } from '../../../proto/gen/types.ts'
import { RESTART_RETURN_MS } from '../../../rules/data/fence.ts'
import { describeHost } from '../host.ts'
import { CALM_RATES, SimRuntime } from '../runtime.ts'
import { VolumeHost } from '../volumes/host.ts'
import type { Group } from './group.ts'
import { MIGRATION, migrate } from './releases.ts'
import type { Swarm } from './swarm.ts'

const REFUSED = new SwarmError('unavailable', 'the manager does not answer')
const REBOOT_RETURN_MS = 300_000
const PAUSE_QUIET_MS = 10_000
const DESCRIBE_MS = 20_000
/** A daemon has handed over its leadership after this time. */
const HAND_OVER_MS = 1_000

/** The two directions of a session. Anything but a message ends it. */
export type Session = {
  readonly toAgent: (message: SessionMessage | SwarmError | undefined) => void
  readonly toManager: (message: AgentMessage | undefined) => void
}

export class Host {
  readonly name: string
  readonly addr: string
  readonly volumes: VolumeHost
  readonly runtime: SimRuntime
  /** Whether this was a manager of a group that has been replaced. */
  isShutOut = false
  /** Whether the host is in a swarm. */
  isJoined = true
  hasPower = true
  clockOffsetMs = 0
  /** The managers from whom the host has its latest orders. */
  orderedBy: Group | undefined
  readonly #swarm: Swarm
  readonly #number: number
  readonly #hardware: NodeDescription
  #agent: Agent | undefined
  #state: Uint8Array | undefined
  #leases: readonly FencedTask[] = []
  #boots = 0
  #starts = 0
  #describedMs = 0
  #isPumping = false
  #isLeaving = false
  /** What follows when the daemon has ended. It is set while the daemon is stopping. */
  #afterEnd: (() => void) | undefined
  readonly #sessions = new Map<number, Session>()
  readonly #cancels = new Map<number, () => void>()

  constructor(swarm: Swarm, number: number) {
    this.#swarm = swarm
    this.#number = number
    this.name = `h${number}`
    this.addr = `10.0.0.${number}`
    this.#hardware = describeHost(this.name, swarm.newRandom())
    this.volumes = new VolumeHost(swarm, this.name, swarm.newRandom())
    this.volumes.hasBtrfs = true
    this.volumes.database = 'PostgreSQL'
    this.volumes.onChange = () => this.#describe()
    this.runtime = new SimRuntime({
      nodeId: this.name,
      schedule: swarm.schedule,
      random: swarm.newRandom(),
      rates: { ...CALM_RATES, ignoresTerm: 0.25 },
      volumes: this.volumes,
      // A restored swarm may start a task again, and only the data is judged here.
      world: {
        violation: (text) => swarm.trace(text),
        reached: () => undefined,
        isCrashLooping: () => false,
      },
    })
    this.volumes.onKill = (taskId) => this.runtime.kill(taskId)
    this.volumes.onStart = (task) => {
      swarm.claims.starts(task)
      if (task.serviceAnnotations?.name === MIGRATION) migrate(swarm, this, task)
    }
    this.runtime.onExit = (exit) => this.#step({ kind: 'exited', exit })
  }

  get nodeId(): string {
    return this.volumes.nodeId
  }

  get member(): Member {
    const { nodeId, addr } = this
    return { raftId: this.#number, nodeId, addr: `${addr}:2377`, raftAddr: `${addr}:7946` }
  }

  get isUp(): boolean {
    return this.#agent !== undefined
  }

  /** Whether the daemon runs, and is not about to stop. */
  get isSteady(): boolean {
    return this.isUp && this.#afterEnd === undefined
  }

  get description(): NodeDescription {
    return { ...this.#hardware, version: CLUSTER_VERSION, volumeSupport: this.volumes.describe() }
  }

  reaches(other: Host | undefined): boolean {
    return other?.isUp === true && !this.#swarm.network.isCut(this.name, other.name)
  }

  start(): void {
    if (this.isUp || !this.isJoined) return
    this.#swarm.trace(`${this.name} starts its daemon`)
    this.#swarm.told.returns(this)
    this.hasPower = true
    this.#agent = new Agent({
      nodeId: this.nodeId,
      bootId: `${this.name}-boot-${this.#boots}`,
      instance: `${this.name}-${++this.#starts}`,
      random: this.#swarm.newRandom(),
      log: this.#swarm.log,
      state: this.#state,
      now: this.#now(),
    })
    this.#step({ kind: 'containers', list: this.runtime.list() })
    this.#step({ kind: 'managers', managers: this.#swarm.group.members })
    this.#describe()
  }

  /** Starts the daemon as the node with this id, without the state of an earlier agent. */
  startAs(nodeId: string): void {
    if (nodeId !== this.nodeId) this.#state = undefined
    this.volumes.nodeId = nodeId
    this.isJoined = true
    this.start()
  }

  reconnect(): void {
    for (const manager of this.#swarm.group.members) this.#step({ kind: 'manager-found', manager })
  }

  /** Kills the daemon. The containers go on. */
  kill(): void {
    if (this.#swarm.group.leader === this) this.#swarm.group.depose()
    if (this.isUp) this.#swarm.trace(`${this.name} has no daemon`)
    this.#agent = undefined
    this.#afterEnd = undefined
    this.runtime.abandon()
    this.volumes.abandon()
    for (const session of this.#sessions.values()) session.toManager(undefined)
    this.#sessions.clear()
  }

  cutPower(): void {
    this.#sessions.clear()
    this.kill()
    this.runtime.powerCut()
    this.hasPower = false
    this.#leases = []
    this.#boots++
  }

  /** Stops the daemon as `systemctl stop` does. */
  stopDaemon(then: () => void): void {
    if (this.isSteady) this.#end({ kind: 'stop', returnMs: RESTART_RETURN_MS }, then)
  }

  /** Shuts the host down as `systemctl poweroff` does. */
  shutDown(then: () => void): void {
    if (!this.isSteady) return
    this.#end({ kind: 'shut-down' }, () => this.#stopContainers(then))
  }

  leave(then: () => void): void {
    if (!this.isSteady) return
    this.#end({ kind: 'leave' }, () => {
      this.isJoined = false
      then()
    })
  }

  tick(): void {
    const { nowMs } = this.#swarm.schedule
    if (this.isUp && nowMs >= this.#describedMs + DESCRIBE_MS) this.#describe()
    this.#step()
    this.volumes.links.tick()
    for (const lease of this.#leases)
      if (nowMs >= lease.killBootMs) this.runtime.kill(lease.task.id)
  }

  #end(input: AgentInput, then: () => void): void {
    const { group } = this.#swarm
    const isLeader = group.leader === this
    this.#isLeaving = input.kind === 'leave'
    this.#afterEnd = () => {
      const agent = this.#agent
      const returnMs = input.kind === 'stop' ? input.returnMs : REBOOT_RETURN_MS
      const isPausing = group.needs(this)
      // This is what `node/manager/quorum-pause.ts` does.
      for (const host of isPausing ? this.#swarm.hosts : [])
        if (host !== this && this.reaches(host))
          host.#step({ kind: 'pause', returnMs, quietMs: PAUSE_QUIET_MS })
      this.#swarm.schedule.after(isPausing ? HAND_OVER_MS : 0, () => {
        if (this.#agent !== agent) return
        this.kill()
        then()
      })
    }
    if (isLeader) group.handOver()
    const step = this.#bind()
    this.#swarm.schedule.after(isLeader ? HAND_OVER_MS : 0, () => step(input))
  }

  #stopContainers(then: () => void): void {
    const running = new Set(this.runtime.listRunning())
    const finish = (): void => {
      if (running.size > 0) return
      this.cutPower()
      then()
    }
    for (const task of running)
      this.runtime.operate({ kind: 'stop', task }, () => {
        running.delete(task)
        finish()
      })
    finish()
  }

  #describe(): void {
    this.#describedMs = this.#swarm.schedule.nowMs
    this.#step({ kind: 'described', description: this.description })
  }

  /** Returns a function that passes inputs to the present daemon, as long as that one lives. */
  #bind(): (input: AgentInput) => void {
    const agent = this.#agent
    return (input) => {
      if (this.#agent === agent) this.#step(input)
    }
  }

  #step(input?: AgentInput): void {
    const agent = this.#agent
    if (agent === undefined) return
    agent.tick(this.#now())
    if (input !== undefined) agent.step(input)
    if (this.#isPumping) return
    this.#isPumping = true
    for (let outputs = agent.ready(); outputs !== undefined; outputs = agent.ready()) {
      for (const output of outputs) this.#carryOut(output, this.#bind())
      agent.advance(outputs)
    }
    this.#leases = agent.listFenced()
    this.#isPumping = false
  }

  #carryOut(output: AgentOutput, step: (input: AgentInput) => void): void {
    switch (output.kind) {
      case 'dial':
        this.#dial(output.session, step)
        break
      case 'send':
        this.#sessions.get(output.session)?.toManager(output.message)
        break
      case 'hangup':
        this.#sessions.get(output.session)?.toManager(undefined)
        this.#sessions.delete(output.session)
        break
      case 'operation': {
        const { id, operation } = output
        this.#swarm.trace(`${this.name} ${operation.kind} ${operation.task.id}`)
        const begun = this.runtime.operate(operation, (result) =>
          step({ kind: 'operation-done', id, result }),
        )
        this.#cancels.set(id, begun.cancel)
        break
      }
      case 'cancel':
        this.#cancels.get(output.id)?.()
        break
      case 'persist':
        this.#state = output.state.slice()
        step({ kind: 'persisted', version: output.version })
        break
      case 'volume-job':
      case 'volume-cancel':
      case 'volume-homes':
        this.volumes.apply(output, (jobId, report) =>
          step({ kind: 'volume-report', jobId, report }),
        )
        break
      case 'networks':
        step({ kind: 'networks-held', mark: output.mark })
        break
      case 'done':
        this.#afterEnd?.()
        break
      case 'look':
        step({
          kind: 'observed',
          taskId: output.look.task.id,
          seen: this.runtime.observe(output.look),
        })
        break
      case 'probe':
      case 'command':
      case 'node-changed':
      case 'managers-changed':
        break
      default:
        output satisfies never
    }
  }

  /** Every session goes to the leader, whichever manager the agent has chosen. */
  #dial(id: number, step: (input: AgentInput) => void): void {
    const { group, lanes, told } = this.#swarm
    const { leader } = group
    if (leader === undefined || !this.reaches(leader) || !group.view.nodes.get(this.nodeId)) {
      step({ kind: 'disconnected', session: id, error: REFUSED })
      return
    }
    const lane = `${this.name}/${this.#starts}/${id}`
    const way = { from: this.name, to: leader.name, lateMs: 0 }
    const session: Session = {
      toManager: (message) =>
        lanes.send(`${lane}/up`, way, () => {
          if (message?.body?.kind === 'goodbye' && group.leader === leader && !this.#isLeaving)
            told.saysGoodbye(this)
          receive(message)
        }),
      toAgent: (message) =>
        lanes.send(`${lane}/down`, way, () => {
          if (this.#sessions.get(id) !== session) return
          if (message === undefined || message instanceof SwarmError)
            step({ kind: 'disconnected', session: id, error: message })
          else {
            if (message.body?.kind === 'assignments') this.orderedBy = group
            step({ kind: 'received', session: id, message })
          }
        }),
    }
    const receive = group.accept(this, session)
    this.#sessions.set(id, session)
    step({ kind: 'connected', session: id })
  }

  #now(): AgentNow {
    const { nowMs } = this.#swarm.schedule
    return { nowMs, wallMs: this.#swarm.wallMs(this.nodeId), bootMs: nowMs }
  }
}
