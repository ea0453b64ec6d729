/**
 * Sends the leader's probes to a router, and takes their results. `manager/verification/route-watch.ts`
 * chooses them, and `node/host/router/probes.ts` makes the requests.
 */
import type { Node } from '../../proto/gen/objects.ts'
import type { RouteProbe } from '../../proto/gen/verification.ts'
import type { CollectorOptions } from './node-followers.ts'

/** A router waits 10 s for a task. */
const ANSWER_MS = 15_000
const BATCHES_MAX = 6

export class RouteProber {
  readonly #options: Pick<CollectorOptions, 'open' | 'log'>
  #turn = 0
  #batches = 0

  constructor(options: Pick<CollectorOptions, 'open' | 'log'>) {
    this.#options = options
  }

  /** Returns the router for the next probes, or undefined if there is none or too many are under way. */
  findRouter(routers: readonly Node[]): string | undefined {
    const able = routers.filter(
      ({ status, description }) => status?.state === 'ready' && description?.router?.error === '',
    )
    return this.#batches < BATCHES_MAX ? able[this.#turn % able.length]?.id : undefined
  }

  /** Returns no results if the router does not answer. */
  async probe(nodeId: string, probes: readonly RouteProbe[]): Promise<readonly RouteProbe[]> {
    this.#batches += 1
    const results = await this.#ask(nodeId, probes).catch((error: unknown) => {
      this.#options.log.debug({ node: nodeId, error: String(error) }, 'could not probe the routes')
      return []
    })
    this.#batches -= 1
    // The fault may be the router's own, so another one gets the next turn.
    if (results.length < probes.length || results.some(({ error }) => error !== '')) this.#turn += 1
    return results
  }

  async #ask(nodeId: string, probes: readonly RouteProbe[]): Promise<readonly RouteProbe[]> {
    const stream = await this.#options.open(nodeId)
    const timer = setTimeout(() => stream.close(), ANSWER_MS).unref()
    try {
      await stream.send({ body: { kind: 'probeRoutes', probeRoutes: { probes } } })
      for await (const { body } of stream)
        if (body?.kind === 'probedRoutes') return body.probedRoutes.probes
      return []
    } finally {
      clearTimeout(timer)
      stream.close()
    }
  }
}
