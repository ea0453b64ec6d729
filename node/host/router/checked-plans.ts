/**
 * Lets HAProxy check new routes and certificates before the router uses them. A route or certificate
 * that HAProxy refuses is set aside, so that all others are served. Certificates are checked apart
 * from routes. They and the lists of users are checked only once, because HAProxy reads them slowly.
 */

import type { RouteTable } from '../../../engine/network/swarm/route-table.ts'
import { parseRefusal, parseRefusedBackends } from '../../../engine/router/answers.ts'
import { type CertificateFile, planCertificates } from '../../../engine/router/certificates.ts'
import {
  CERTIFICATES_CONFIG,
  formatFiles,
  newConfig,
  type RouterConfig,
} from '../../../engine/router/config.ts'
import { CONFIG_FILE } from '../../../engine/router/process.ts'
import { planRoutes } from '../../../engine/router/route-plan.ts'
import { planServers } from '../../../engine/router/servers.ts'
import { NO_TASKS } from '../../../engine/router/service-tasks.ts'
import { formatUserLists, getUserList, listUserLists } from '../../../engine/router/user-lists.ts'
import { isEqual } from '../../../lib/equal.ts'
import { SwarmError } from '../../../lib/errors.ts'
import type { Route } from '../../../proto/gen/routes.ts'
import { type CodedError, newError, newFacts } from '../../../rules/reasons/codes.ts'
import { reopenRoute } from '../../../rules/routes/login.ts'
import type { RouterFiles } from './router-files.ts'

export type CheckedCertificates = {
  readonly files: readonly CertificateFile[]
  readonly faults: readonly CodedError[]
}

export class CheckedPlans {
  readonly #files: Pick<RouterFiles, 'check'>
  readonly #id: string
  readonly #refusedRoutes = new WeakMap<Route, string>()
  /** HAProxy's reason for refusing each certificate file, or '' if it has accepted the file. */
  #verdicts = new Map<string, string>()
  #planned: { readonly table: RouteTable; readonly config: RouterConfig } | undefined
  /** A check may still use an earlier table when the next one arrives. */
  #configs = new WeakMap<RouteTable, RouterConfig>()
  #checkedVersion = ''
  #checkedUserLists: ReadonlySet<string> = new Set()
  #checked:
    | (Pick<RouteTable, 'certificates'> & { readonly result: CheckedCertificates })
    | undefined

  constructor(files: Pick<RouterFiles, 'check'>, id: string) {
    this.#files = files
    this.#id = id
  }

  /** Returns the configuration for the table, which may not have been checked yet. */
  plan(table: RouteTable): RouterConfig {
    return this.#configs.getOrInsertComputed(table, () => {
      const last = this.#planned
      const config =
        last !== undefined && hasSameRoutes(last.table, table)
          ? last.config
          : newConfig(planRoutes(table, this.#refusedRoutes), this.#id)
      this.#planned = { table, config }
      return config
    })
  }

  /** Returns a configuration that HAProxy accepts. Throws a SwarmError if there is none. */
  async checkRoutes(table: RouteTable): Promise<RouterConfig> {
    const config = this.plan(table)
    if (config.version === this.#checkedVersion) return config
    const userLists = formatUserLists(config.plan, this.#checkedUserLists)
    const pieces = formatFiles({ ...config, userLists }, planServers(config.plan, table, NO_TASKS))
    const files = new Map([...pieces].map(([name, own]) => [name, own.join('')]))
    const output = await this.#files.check(files, [])
    if (output === undefined) {
      this.#checkedVersion = config.version
      this.#checkedUserLists = new Set(listUserLists(config.plan).keys())
      return config
    }
    const reasons = parseRefusedBackends(output, files.get(CONFIG_FILE) ?? '')
    const refused = config.plan.routes.flatMap((each) => {
      const reason = reasons.get(each.name) ?? reasons.get(getUserList(each))
      return each.fault === undefined && reason !== undefined ? { ...each, reason } : []
    })
    if (refused.length === 0) throw newRefusal(output)
    // The plan may be that of an earlier table, whose routes are equal but other objects.
    for (const { serviceId, route, reason } of refused)
      for (const own of table.services.get(serviceId)?.routes ?? [])
        if (isEqual(reopenRoute(own), route))
          this.#refusedRoutes.set(own, `HAProxy refuses it (${reason})`)
    this.#planned = undefined
    this.#configs = new WeakMap()
    return this.checkRoutes(table)
  }

  /** `loaded` names the files that a running HAProxy has, which need no check. */
  async checkCertificates(
    table: RouteTable,
    loaded: ReadonlySet<string>,
  ): Promise<CheckedCertificates> {
    if (this.#checked?.certificates === table.certificates) return this.#checked.result
    const all = planCertificates(table.certificates.values())
    let open = all.filter(({ name }) => !loaded.has(name) && !this.#verdicts.has(name))
    while (open.length > 0) {
      const output = await this.#files.check(new Map([[CONFIG_FILE, CERTIFICATES_CONFIG]]), open)
      if (output === undefined) break
      // HAProxy stops at the first file that it refuses.
      const at = open.findIndex(({ name }) => output.includes(name))
      if (at < 0) throw newRefusal(output)
      this.#verdicts.set(open[at]?.name ?? '', parseRefusal(output))
      open = open.slice(at + 1)
    }
    this.#verdicts = new Map(all.map(({ name }) => [name, this.#verdicts.get(name) ?? '']))
    const result = {
      files: all.filter(({ name }) => !this.#verdicts.get(name)),
      faults: all.flatMap(({ name, hosts }) => {
        const reason = this.#verdicts.get(name)
        return reason
          ? newError(
              `HAProxy refuses the certificate of ${hosts[0]}: replace it (${reason})`,
              ['refused-certificate'],
              hosts[0],
            )
          : []
      }),
    }
    this.#checked = { certificates: table.certificates, result }
    return result
  }
}

/** The state of an update, a canary's share and the certificates are no part of a configuration. */
function hasSameRoutes(before: RouteTable, { settings, services }: RouteTable): boolean {
  if (!isEqual(before.settings, settings) || before.services.size !== services.size) return false
  return (
    before.services === services ||
    [...services].every(([id, { routes }]) => isEqual(before.services.get(id)?.routes, routes))
  )
}

function newRefusal(output: string): SwarmError {
  return new SwarmError(
    'failed-precondition',
    `HAProxy refuses the configuration, so changes of routes have no effect: ${parseRefusal(output)}`,
    { facts: newFacts('refused-configuration') },
  )
}
