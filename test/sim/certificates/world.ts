/** Runs the `Issuer` of one leader after another against a store and the model of an authority. */

import { DAY_MS, SECOND_MS } from '../../../lib/clock.ts'
import { newRouteLabels } from '../../../lib/docker/route-labels.ts'
import { SwarmError } from '../../../lib/errors.ts'
import { newSeededRandom, type SeededRandom } from '../../../lib/random.ts'
import { newProblem } from '../../../manager/certificates/attempt.ts'
import type { Result } from '../../../manager/certificates/calls.ts'
import { Issuer, type IssuerEffect } from '../../../manager/certificates/issuer.ts'
import { listWork } from '../../../manager/certificates/steps.ts'
import { CLUSTER_VERSION } from '../../../manager/model/cluster-version.ts'
import { newCertificateFinder } from '../../../manager/model/routes/certificates.ts'
import { findRouting } from '../../../manager/model/routes/routes.ts'
import { handleRoutingChange } from '../../../manager/requests/routing.ts'
import type { Change } from '../../../manager/store/change.ts'
import { newEntry } from '../../../manager/store/entry.ts'
import type { View } from '../../../manager/store/view.ts'
import { emptyCaller } from '../../../proto/gen/control.ts'
import { emptyRevision } from '../../../proto/gen/objects.ts'
import {
  type AcmeSpec,
  emptyAcmeSpec,
  emptyRoutingSpec,
  type HostCertificate,
  type RoutingChange,
} from '../../../proto/gen/routes.ts'
import { SERVICE_ROUTES_MAX } from '../../../rules/routes/route.ts'
import { cluster, node, service, storeWith } from '../../build.ts'
import { ModelAuthority } from './authority.ts'

export const NODE_ADDRESS = '192.0.2.1'
export const LOST: Result = { kind: 'failed', problem: newProblem('timeout', true) }

export class CertificateWorld {
  readonly authority: ModelAuthority = new ModelAuthority()
  wallMs = 1_700_000_000_000
  /** How many of the next writes fail. */
  refusedWrites = 0
  readonly #store = storeWith({
    clusters: [cluster({ clusterVersion: CLUSTER_VERSION })],
    nodes: [node({ status: { addr: NODE_ADDRESS } })],
  })
  readonly #random: SeededRandom
  readonly #faultPercent: number
  #issuer: Issuer

  constructor(seed: number, faultPercent = 0) {
    this.#random = newSeededRandom(seed)
    this.#faultPercent = faultPercent
    this.#issuer = new Issuer(this.#random, this.wallMs)
    this.setAcme({ dnsHook: '/hook' })
  }

  get view(): View {
    return this.#store.view()
  }

  find(host: string): HostCertificate | undefined {
    return newCertificateFinder(this.view)(host)
  }

  /** Replaces all services with ones that have these routes. */
  route(hosts: readonly string[]): void {
    this.#commit(
      [...this.view.services.list()].map(({ id }) => ({ kind: 'remove', table: 'services', id })),
    )
    for (let at = 0; at < hosts.length; at += SERVICE_ROUTES_MAX) {
      const labels = newRouteLabels(hosts.slice(at, at + SERVICE_ROUTES_MAX), () => false)
      const annotations = { name: `s${at}`, labels: new Map(Object.entries(labels)) }
      this.#commit([
        {
          kind: 'create',
          table: 'services',
          object: service({ id: `s${at}`, spec: { annotations } }),
        },
      ])
    }
  }

  /** Adds a service whose routes this token has chosen. */
  routeAs(tokenId: string, name: string, hosts: readonly string[]): void {
    const labels = new Map(Object.entries(newRouteLabels(hosts, () => false)))
    const made = service({ id: name, spec: { annotations: { name, labels } } })
    const authors = { ofWorkload: [], ofNames: [{ tokenId, narrowedTo: '', name: tokenId }] }
    const history = [{ ...emptyRevision, number: made.specVersion, authors }]
    this.#commit([{ kind: 'create', table: 'services', object: { ...made, history } }])
  }

  setAcme(acme: Partial<AcmeSpec>): void {
    const spec = { ...emptyRoutingSpec, acme: { ...emptyAcmeSpec, ...acme } }
    this.write({
      kind: 'update',
      update: { spec, version: findRouting(this.view)?.meta?.version ?? 0 },
    })
  }

  /** Returns whether the handler accepted the write. */
  write(body: RoutingChange['body']): boolean {
    if (this.refusedWrites > 0) {
      this.refusedWrites -= 1
      return false
    }
    const context = {
      now: 1_000,
      wallMs: this.wallMs,
      random: this.#random,
      caller: emptyCaller,
      managers: [],
    }
    try {
      this.#commit(handleRoutingChange(this.view, { body }, context).changes)
      return true
    } catch (error) {
      if (error instanceof SwarmError) return false
      throw error
    }
  }

  /** A new leader takes over. It knows only the store. */
  crash(): void {
    this.wallMs += SECOND_MS
    this.#issuer = new Issuer(this.#random, this.wallMs)
  }

  /** Lets time pass. It jumps over the times in which nothing is due. */
  run(ms: number): void {
    const endMs = this.wallMs + ms
    while (this.wallMs < endMs) {
      this.#perform([...this.#issuer.tick(this.view, this.wallMs)])
      const dueMs = Math.min(endMs, ...listWork(this.view, this.wallMs).map((work) => work.dueMs))
      this.wallMs = Math.max(this.wallMs + SECOND_MS / 2, dueMs)
    }
  }

  /** Lets time pass until the condition holds. Returns how long that took. */
  runUntil(isDone: () => unknown): number {
    const startMs = this.wallMs
    while (!isDone()) {
      if (this.wallMs > startMs + DAY_MS) throw new Error(`${isDone} did not hold within a day`)
      this.run(SECOND_MS / 2)
    }
    return this.wallMs - startMs
  }

  /** Performs the effects in any order. A crash drops the rest, before or after one took effect. */
  #perform(effects: IssuerEffect[]): void {
    while (effects.length > 0) {
      const [effect] = effects.splice(this.#random.integer(effects.length), 1)
      if (effect === undefined || this.#isFaulty()) {
        this.crash()
        return
      }
      if (effect.kind === 'write')
        this.#issuer.written(effect.key, this.write(effect.change.body), this.wallMs)
      else {
        const result = this.authority.perform(effect.call, this.wallMs)
        effects.push(
          ...this.#issuer.answer(effect.key, this.#isFaulty() ? LOST : result, this.wallMs),
        )
      }
    }
  }

  #isFaulty(): boolean {
    return this.#random.integer(100) < this.#faultPercent
  }

  #commit(changes: readonly Change[]): void {
    this.#store.apply(
      this.view.index + 1,
      newEntry(changes, { timeMs: 1_000, wallMs: this.wallMs }),
    )
    this.#issuer.invalidate()
  }
}
