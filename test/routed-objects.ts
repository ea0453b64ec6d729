/** Builds services with routes, their tasks, routers and certificates, for tests of what shows them. */
import { DAY_MS } from '../lib/clock.ts'
import { ROUTE_LABEL } from '../lib/docker/route-labels.ts'
import type { CheckedCount } from '../manager/model/routes/route-counts.ts'
import {
  emptyNetworkAddress,
  type Network,
  type Node,
  type Service,
  type Task,
} from '../proto/gen/objects.ts'
import {
  emptyFailure,
  emptyHostCertificate,
  emptyIssuedCertificate,
  type HostCertificate,
} from '../proto/gen/routes.ts'
import { network, node, type Part, service, task } from './build.ts'

export const INGRESS: Network = network({ id: 'ingress', spec: { ingress: true } })

export function routedService(id: string, route: string, part: Part<Service> = {}): Service {
  const annotations = { name: id, labels: new Map([[ROUTE_LABEL, route]]) }
  return service({ id, ...part, spec: { annotations, ...part.spec } })
}

/** Returns a task of the service that runs on the node `n1`. */
export function runningTask({ id, spec }: Service, part: Part<Task> = {}): Task {
  return task({
    id: `${id}.1`,
    serviceId: id,
    nodeId: 'n1',
    ...(spec?.annotations && { serviceAnnotations: spec.annotations }),
    networks: [{ ...emptyNetworkAddress, networkId: INGRESS.id }],
    status: { state: 'running' },
    ...part,
  })
}

export function routerNode(id: string, error = ''): Node {
  return node({ id, description: { router: { error } }, status: { addr: '192.0.2.1' } })
}

/** Returns a certificate from an authority that lasts for 90 days. */
export function issuedCertificate(name: string, expiresMs: number): HostCertificate {
  const issued = {
    ...emptyIssuedCertificate,
    hosts: [name],
    issuer: 'Test CA',
    validFromMs: expiresMs - 90 * DAY_MS,
    renewMs: expiresMs - 30 * DAY_MS,
    expiresMs,
  }
  return { ...emptyHostCertificate, id: name, name, issued }
}

export function failedCertificate(name: string, reason: string): HostCertificate {
  const failure = { ...emptyFailure, reason, count: 1, retryMs: 1 }
  return { ...emptyHostCertificate, id: name, name, failure }
}

/** Returns a router's count of 20 requests in 2 s, which took 30 ms. Four of them failed. */
export function countOf(serviceId: string, route: string): CheckedCount {
  const figures = { requests: 20, errors: 4, latencyMs: 30, periodMs: 2_000 }
  return { serviceId, route, version: 'stable', hasTask: true, ...figures }
}
