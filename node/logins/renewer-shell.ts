/** Runs the `LoginRenewer` while this node is a manager, and carries out its renewals. */
import type { Backend } from '../../api/backend.ts'
import { isCode, messageOf } from '../../lib/errors.ts'
import type { Log } from '../../lib/log.ts'
import { LoginRenewer, type Renewal, type RenewalResult } from '../../manager/logins/renewer.ts'
import { localCaller } from '../../manager/manager.ts'
import { toAuth } from '../../manager/model/logins/logins.ts'
import { emptyLoginSpec, type LoginRenew } from '../../proto/gen/logins.ts'
import type { LoopPart, RoundTime } from '../io/main-loop.ts'
import { runJob } from '../jobs/run-job.ts'
import type { ManagerShell } from '../manager/manager-shell.ts'

type Manager = Pick<ManagerShell, 'view' | 'status' | 'write' | 'runner'>

export type RenewerShellOptions = {
  /** Returns undefined while this node runs no manager. */
  readonly findManager: () => Manager | undefined
  readonly backend: Pick<Backend, 'askHelper'> & {
    readonly images: Pick<Backend['images'], 'login'>
  }
  readonly log: Log
}

const TICK_MS = 1_000

export class RenewerShell implements LoopPart {
  readonly #options: RenewerShellOptions
  #current: { readonly shell: Manager; readonly renewer: LoginRenewer } | undefined
  #tickedMs = -Infinity

  constructor(options: RenewerShellOptions) {
    this.#options = options
  }

  round({ monotonicMs }: RoundTime): void {
    if (monotonicMs - this.#tickedMs < TICK_MS) return
    this.#tickedMs = monotonicMs
    const found = this.#options.findManager()
    if (found !== this.#current?.shell)
      this.#current = found && { shell: found, renewer: new LoginRenewer() }
    if (this.#current === undefined) return
    const { shell, renewer } = this.#current
    runJob(shell.runner, 'logins', {
      tick: () => renewer.tick(shell.view(), shell.status().isLeading, monotonicMs),
      perform: async (renewal) => {
        const renew = renewer.ended(renewal, await this.#run(renewal))
        const isStored = renew === undefined || (await this.#write(shell, renew))
        renewer.finish(renewal, isStored, this.#tickedMs)
      },
      reset: () => {
        this.#current = undefined
      },
    })
  }

  async #run({ login }: Renewal): Promise<RenewalResult> {
    const { backend, log } = this.#options
    const { spec = emptyLoginSpec } = login
    try {
      const credentials = await backend.askHelper(spec)
      await backend.images.login(spec.registry, toAuth({ credentials })).catch((error: unknown) => {
        // A registry that is down says nothing against the new token, and the old one will expire.
        if (isCode(error, 'unauthenticated'))
          throw new Error(`${spec.registry} refused the token of docker-credential-${spec.helper}`)
      })
      return { kind: 'renewed', credentials }
    } catch (cause) {
      const error = messageOf(cause)
      log.warn({ registry: spec.registry, stack: spec.stack, reason: error }, 'login not renewed')
      return { kind: 'failed', error }
    }
  }

  async #write(shell: Manager, renew: LoginRenew): Promise<boolean> {
    try {
      const loginChange = { body: { kind: 'renew', renew } } as const
      await shell.write({ caller: localCaller, body: { kind: 'loginChange', loginChange } })
      return true
    } catch (error) {
      this.#options.log.debug({ error }, 'the renewal of a login was not stored')
      return false
    }
  }
}
