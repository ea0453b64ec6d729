/**
 * SpecHistory caches recent service specs in memory. A client's update may be based on an outdated
 * version of a service. The spec of that version is then needed as the base of a three-way merge.
 * Each manager collects the specs from the log entries that it applies, and evicts the oldest ones
 * when it reaches a memory limit.
 */

import type { Delivery } from '../../manager/store/watch.ts'
import type { Service } from '../../proto/gen/objects.ts'
import { emptyServiceSpec, encodeServiceSpec, type ServiceSpec } from '../../proto/gen/specs.ts'
import type { Backend } from '../backend.ts'

const BYTES_MAX = 8 * 2 ** 20

type PastSpec = {
  readonly id: string
  readonly spec: ServiceSpec
  /**
   * The last service version (`meta.version`) that had this spec. It is not necessarily the first
   * version that had it.
   */
  readonly from: number
  /** The service version (`meta.version`) at which this spec was replaced. */
  readonly until: number
  readonly bytes: number
}

export class SpecHistory {
  readonly #stop: () => void
  readonly #bytesMax: number
  /** The previous specs of all services, oldest first. */
  readonly #pastSpecs: PastSpec[] = []
  #bytes = 0
  /**
   * The cluster state version from which on all spec changes are recorded. Earlier changes might be
   * missing.
   */
  #begin = Number.POSITIVE_INFINITY

  constructor(backend: Pick<Backend, 'watch'>, bytesMax: number = BYTES_MAX) {
    this.#bytesMax = bytesMax
    this.#stop = backend.watch((deliveries) => {
      for (const delivery of deliveries) this.#follow(delivery)
    })
  }

  /**
   * Returns the service's spec as of this version, or undefined if that spec is no longer in
   * memory.
   */
  find(service: Service, version: number): ServiceSpec | undefined {
    const present = service.meta?.version ?? 0
    if (version === present) return service.spec
    if (version > present) return undefined
    const former = this.#pastSpecs.find(({ id, until }) => id === service.id && version < until)
    if (former !== undefined)
      return version >= Math.min(former.from, this.#begin) ? former.spec : undefined
    return version >= this.#begin ? service.spec : undefined
  }

  close(): void {
    this.#stop()
  }

  #follow(delivery: Delivery): void {
    if (delivery.kind === 'reset') {
      this.#pastSpecs.length = 0
      this.#bytes = 0
      this.#begin = delivery.index
      return
    }
    this.#begin = Math.min(this.#begin, delivery.index)
    for (const event of delivery.events) {
      if (event.table !== 'services' || event.kind !== 'update') continue
      const { id, before, after } = event
      if (before.specVersion !== after.specVersion)
        this.#keep(id, before, after.meta?.version ?? delivery.index)
    }
  }

  #keep(id: string, { spec = emptyServiceSpec, meta }: Service, until: number): void {
    const bytes = encodeServiceSpec(spec).length
    this.#pastSpecs.push({ id, spec, from: meta?.version ?? 0, until, bytes })
    this.#bytes += bytes
    while (this.#bytes > this.#bytesMax) {
      const oldest = this.#pastSpecs.shift()
      if (oldest === undefined) return
      this.#bytes -= oldest.bytes
      this.#begin = Math.max(this.#begin, oldest.until)
    }
  }
}
