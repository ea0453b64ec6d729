/** A simulated runtime that also has networks, a router with requests, volumes and usage figures. */
import { setTimeout as delay } from 'node:timers/promises'
import type {
  ContainerInspection,
  DesiredNetworks,
  Networks,
  Runtime,
} from '../../engine/runtime/runtime.ts'
import type { VolumeData } from '../../engine/runtime/volume-data.ts'
import { SwarmError } from '../../lib/errors.ts'
import { emptyRouterStatus, emptyVolumeSupport } from '../../proto/gen/objects.ts'
import type { RouteCount, RouteUsage } from '../../proto/gen/routes.ts'
import { getRouteKey } from '../../rules/routes/route.ts'
import { InstantRuntime } from './instant-runtime.ts'

const REPORT_MS = 2_000
/** Each router reports requests to this many tasks at a time. */
const BUSY_TASKS = 50
const REQUESTS = { requests: 20, errors: 0, latencyMs: 5 }

const refuse = (): Promise<never> =>
  Promise.reject(new SwarmError('unimplemented', 'nothing runs here'))

export class CompleteRuntime extends InstantRuntime {
  #told: DesiredNetworks | undefined

  readonly networks: Networks = {
    set: async (told) => {
      this.#told = told
    },
    watch: () => undefined,
    followRouteUsage: (signal) => this.#count(signal),
  }

  readonly volumeData: VolumeData = {
    setHomes: () => undefined,
    watchLinks: () => undefined,
    watchFindings: () => undefined,
    shutDown: async () => undefined,
    open: async () => undefined,
    run: async ({ wantsBlockFile, sizeBytes }) => ({
      hasBlockFile: wantsBlockFile,
      capacityBytes: sizeBytes,
    }),
  }

  readonly inspection: ContainerInspection = {
    readCounters: () => ({ cpuUs: Math.round(performance.now()), memoryBytes: 2 ** 26 }),
    attach: refuse,
    signal: refuse,
    stop: refuse,
    findFile: refuse,
    checkUser: refuse,
    readFiles: refuse,
    exportFiles: refuse,
    listChanges: refuse,
    writeFiles: refuse,
    measure: refuse,
    listProcesses: refuse,
  }

  get isRouter(): boolean {
    return this.#told?.routes !== undefined
  }

  override async describe(): ReturnType<Runtime['describe']> {
    const volumeSupport = { ...emptyVolumeSupport, rsync: true, btrfs: true, mirrors: true }
    const plugins = [{ type: 'Network', name: 'overlay' }]
    return { ...(await super.describe()), plugins, router: emptyRouterStatus, volumeSupport }
  }

  async *#count(signal: AbortSignal): AsyncGenerator<RouteUsage> {
    while (!signal.aborted) {
      await delay(REPORT_MS)
      const { tables = [], routes } = this.#told ?? {}
      const ingress = tables.find(({ network }) => network.spec?.ingress)
      const counts: RouteCount[] = []
      for (const { id: taskId, serviceId } of ingress?.endpoints.values() ?? []) {
        const [route] = routes?.services.get(serviceId)?.routes ?? []
        if (route) counts.push({ ...REQUESTS, serviceId, taskId, route: getRouteKey(route) })
        if (counts.length === BUSY_TASKS) break
      }
      yield { periodMs: REPORT_MS, counts }
    }
  }
}
