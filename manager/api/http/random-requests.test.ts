/**
 * Fuzzes all routes of the server with 20,000 random requests (`test/random-requests.ts`). No
 * request may cause an unexpected error or a memory leak. If the test fails, it prints the request
 * and the seed that reproduces it.
 */
import type { Readable } from 'node:stream'
import fc from 'fast-check'
import { expect, test } from 'vitest'
import { silentLog } from '../../../lib/log.ts'
import { createExecs, newCallBackend } from '../../../test/api-calls.ts'
import { ApiClient } from '../../../test/api-client.ts'
import type { TestBackend } from '../../../test/backend.ts'
import { EngineDefinition } from '../../../test/engine-definition.ts'
import { measureHeap } from '../../../test/heap.ts'
import { newRandomRequests, type RandomRequest } from '../../../test/random-requests.ts'
import type { Backend } from '../backend.ts'
import { type ApiServer, newApi } from './server/server.ts'

const REQUESTS = 20_000
/**
 * The number of warm-up requests that run before the test measures the baseline memory. After the
 * warm-up, the code is compiled and all permanent data is in memory. Any later growth is therefore
 * a leak.
 */
const WARM_REQUESTS = 2_000
/**
 * The test starts over with a fresh swarm after this many requests. Otherwise objects would
 * accumulate and slow down later requests.
 */
const FRESH_REQUESTS = 100
const KEPT_BYTES_MAX = 20 * 2 ** 20
const TEST_MS = 600_000

/**
 * The only two errors that are allowed to have status 500. Docker returns that status for them too.
 */
const REFUSED_WITH_500 = /update out of sequence|is not paused/

const definition = EngineDefinition.find()

test.skipIf(definition === undefined)(
  'random requests cause no internal errors and leak nothing',
  async () => {
    if (definition === undefined) return
    const swarm = new Swarm(await newCallBackend())
    const api = newApi({ backend: swarm.backend, log: silentLog })
    const document = await new ApiClient().readDocument()
    const operations = [...definition.listOperations(), ...document.listOperations()]
    const ids = await createExecs(new ApiClient(swarm.current, api))
    const requests = newRandomRequests(definition, operations, ids)
    const { node } = swarm.current
    let count = 0
    const run = (numRuns: number): Promise<void> =>
      fc.assert(
        fc.asyncProperty(requests, async (request) => {
          if (count++ % FRESH_REQUESTS === 0) swarm.replace(await newCallBackend())
          // Restore the node's swarm membership before each request, because an earlier request may
          // have made it leave.
          swarm.current.node = node
          expect(await findFault(api, request)).toBeUndefined()
        }),
        { numRuns },
      )

    await run(WARM_REQUESTS)
    const before = measureHeap()
    await run(REQUESTS)
    const after = measureHeap()

    expect(Math.abs(after - before)).toBeLessThan(KEPT_BYTES_MAX)
    await api.close()
  },
  TEST_MS,
)

/**
 * A proxy for the API server's test backend. A test can swap in a backend with a fresh cluster
 * state without restarting the server.
 */
class Swarm {
  current: TestBackend
  readonly backend: Backend
  #watch: (() => void) | undefined

  constructor(first: TestBackend) {
    this.current = first
    this.backend = new Proxy(first, {
      get: (_first, name) => {
        if (name === 'watch')
          return (...given: Parameters<Backend['watch']>) => {
            this.#watch = () => this.current.watch(...given)
            return this.current.watch(...given)
          }
        const value: unknown = Reflect.get(this.current, name)
        return typeof value === 'function' ? value.bind(this.current) : value
      },
    })
  }

  replace(next: TestBackend): void {
    this.current = next
    this.#watch?.()
  }
}

/**
 * Sends the request, and returns the reply if it reveals a bug: an unexpected error or an
 * undocumented server error. Otherwise returns undefined.
 */
async function findFault(api: ApiServer, request: RandomRequest): Promise<string | undefined> {
  const gone = new AbortController()
  const { method, url, headers, body } = request
  const reply = await api.inject({
    ...{ method, url, headers, signal: gone.signal, payloadAsStream: true },
    ...(body === undefined ? {} : { payload: body }),
  })
  const stream = reply.stream()
  stream.on('error', () => undefined)
  const { statusCode: status } = reply
  // Only error replies are read in full. Other replies may be endless streams, so they are closed
  // immediately.
  const text = status >= 500 ? await readText(stream) : ''
  gone.abort()
  const isDocumented = [501, 503].includes(status) || REFUSED_WITH_500.test(text)
  return status < 500 || isDocumented ? undefined : `${status} ${text}`
}

async function readText(stream: Readable): Promise<string> {
  return Buffer.concat(await stream.toArray()).toString()
}
