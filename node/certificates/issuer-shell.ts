/** Runs the `Issuer` while this manager leads, and carries out its calls and writes. */
import { systemRandom } from '../../lib/io/random.ts'
import type { Log } from '../../lib/log.ts'
import { Issuer, type IssuerEffect } from '../../manager/certificates/issuer.ts'
import { type Change, changedId } from '../../manager/store/change.ts'
import type { Runner } from '../../manager/store/runner.ts'
import type { View } from '../../manager/store/view.ts'
import type { RoutingChange } from '../../proto/gen/routes.ts'
import type { LoopPart, RoundTime } from '../io/main-loop.ts'
import { runJob } from '../jobs/run-job.ts'
import type { KeeperClient } from '../keeper/client/keeper-client.ts'

export type IssuerShellOptions = {
  readonly runner: Runner
  readonly view: () => View
  readonly isLeading: () => boolean
  readonly write: (change: RoutingChange) => Promise<unknown>
  readonly keeper: Pick<KeeperClient, 'run'>
  readonly log: Log
}

const JOB = 'certificates'
const TICK_MS = 200
const HOOK_TIMEOUT_MS = 120_000
const WATCHED_TABLES = ['services', 'certificates', 'routings', 'clusters']

export class IssuerShell implements LoopPart {
  readonly #options: IssuerShellOptions
  #issuer: Issuer | undefined
  #wallMs = 0
  #tickedMs = -Infinity
  readonly #demandingIds = new Set<string>()

  constructor(options: IssuerShellOptions) {
    this.#options = options
  }

  /** Takes the changes to the store. Undefined means that the whole store was replaced. */
  applied(changes: readonly Change[] | undefined): void {
    const concerns = changes?.filter((change) => this.#isConcernedBy(change))
    if (concerns?.length !== 0) this.#issuer?.invalidate()
  }

  /** A node matters while it wants certificates on demand, and once more when it stops. */
  #isConcernedBy(change: Change): boolean {
    if (change.table !== 'nodes') return WATCHED_TABLES.includes(change.table)
    const router = change.kind === 'remove' ? undefined : change.object.description?.router
    if (!router?.approvedHosts.length) return this.#demandingIds.delete(changedId(change))
    this.#demandingIds.add(changedId(change))
    return true
  }

  round({ wallMs, monotonicMs }: RoundTime): void {
    this.#wallMs = wallMs
    if (monotonicMs - this.#tickedMs < TICK_MS) return
    this.#tickedMs = monotonicMs
    if (!this.#options.isLeading()) {
      this.close()
      return
    }
    this.#issuer ??= new Issuer(systemRandom, wallMs)
    const issuer = this.#issuer
    const { runner, view } = this.#options
    if (runner.takeBehind(JOB)) issuer.invalidate()
    runJob(runner, JOB, {
      tick: () => issuer.tick(view(), wallMs),
      perform: async (effect) => this.#start(issuer, [effect]),
      reset: () => this.close(),
    })
  }

  close(): void {
    this.#issuer = undefined
  }

  #start(issuer: Issuer, effects: readonly IssuerEffect[]): void {
    for (const effect of effects)
      this.#perform(issuer, effect).catch((error) => {
        this.#options.log.warn({ host: effect.key, error }, 'a step for a certificate is repeated')
        issuer.written(effect.key, false, this.#wallMs)
      })
  }

  async #perform(issuer: Issuer, effect: IssuerEffect): Promise<void> {
    const { key } = effect
    if (effect.kind === 'write') {
      await this.#options.write(effect.change)
      issuer.written(key, true, this.#wallMs)
      this.#tickedMs = -Infinity
      this.#report(effect.change)
      return
    }
    const { performCall } = await import('./perform-call.ts')
    const result = await performCall(effect.call, (argv) => this.#runHook(argv), this.#wallMs)
    if (issuer === this.#issuer) this.#start(issuer, issuer.answer(key, result, this.#wallMs))
  }

  #report({ body }: RoutingChange): void {
    if (body?.kind !== 'putCertificate') return
    const { name: host, failure, order, issued } = body.putCertificate
    const { log } = this.#options
    if (failure !== undefined) log.warn({ host, reason: failure.reason }, 'no new certificate yet')
    else log.info({ host, order: order?.url, expiresMs: issued?.expiresMs }, 'certificate stored')
  }

  async #runHook(argv: readonly string[]): Promise<void> {
    const options = { key: 'dns-hook', timeoutMs: HOOK_TIMEOUT_MS }
    const failed = await this.#options.keeper.run(argv, options).then(
      ({ exitCode, stderr }) =>
        exitCode === 0 ? '' : `exit code ${exitCode}: ${stderr.trim().slice(-500)}`,
      (error: Error) => error.message,
    )
    if (failed !== '') throw new Error(`the DNS hook ${argv[0]} failed on the leader: ${failed}`)
  }
}
