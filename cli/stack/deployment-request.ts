/** Sends a deployment, and gets the confirmation if it takes the data of a volume from a service. */
import { refusal } from '../../lib/errors.ts'
import type { DeploymentBody, StackChanges } from '../../rules/api/stacks.ts'
import { formatSwaps } from '../../rules/stack/plan-faults.ts'
import type { Invocation } from '../command.ts'
import { askToContinue } from '../confirm.ts'
import { DaemonRefusal } from '../daemon-refusal.ts'

type CommandContext = Pick<Invocation, 'flags' | 'world' | 'client'>

export class DeploymentRequest {
  readonly #given: CommandContext
  readonly #name: string
  readonly #body: DeploymentBody
  readonly #confirmed: string[]

  constructor(given: CommandContext, name: string, body: DeploymentBody) {
    this.#given = given
    this.#name = name
    this.#body = body
    this.#confirmed = [...given.flags.list('leave-volume'), ...given.client.acceptedLosses]
  }

  async send(isPlan: boolean): Promise<StackChanges> {
    try {
      return await this.#post(isPlan)
    } catch (error) {
      const isOpen = error instanceof DaemonRefusal && error.refusal.reason === 'leaves-volume'
      if (!isOpen || !this.#given.world.isStdinTty) throw error
      await this.check()
      return this.#post(isPlan)
    }
  }

  /** Throws if the plan is refused, or if it needs a confirmation that the user does not give. */
  async check(): Promise<void> {
    const { world } = this.#given
    const { Swaps = [], Refusal } = await this.#post(true)
    if (Refusal !== undefined) throw refusal(Refusal, 'failed-precondition')
    if (Swaps.length === 0) return
    const text = Swaps.map(({ Message }) => Message).join('; ')
    const names = [...new Set(Swaps.map(({ Volume }) => Volume))]
    if (!world.isStdinTty) throw refusal(formatSwaps(Swaps))
    const warning = `${text}. No data is deleted.`
    await askToContinue(world, { command: 'stack deploy', warning })
    this.#confirmed.push(...names)
  }

  #post(plan: boolean): Promise<StackChanges> {
    const LeaveVolumes = this.#confirmed.length === 0 ? undefined : this.#confirmed
    const body = { ...this.#body, LeaveVolumes }
    return this.#given.client.ask('POST /stacks/:name', { name: this.#name, plan, body })
  }
}
