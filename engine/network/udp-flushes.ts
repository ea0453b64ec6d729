/**
 * Decides which UDP flows conntrack must forget after a change of the plan (`diff.ts`). A flow
 * keeps the destination of its first datagram, and each datagram renews the flow. Without a flush,
 * a steady sender would therefore never reach a new task.
 *
 * Three kinds of namespaces choose a destination: the host, the ingress sandbox and the segments.
 */
import type { NetworkChange } from './change.ts'
import type { NetworkPlan } from './desired-network.ts'
import { type IngressPort, SANDBOX } from './ingress.ts'
import { namespaceName, segmentName } from './names.ts'
import type { PublishedPort } from './published.ts'
import type { VirtualIp } from './segment-table.ts'

type Port = IngressPort & Partial<Pick<PublishedPort, 'openOn'>>

/** Returns the changes that flush the flows whose destination is outdated. */
export function listUdpFlushes(
  before: NetworkPlan | undefined,
  plan: NetworkPlan,
): readonly NetworkChange[] {
  const onHost = flushPorts('', before?.ports ?? [], plan.ports)
  if (before === undefined) return onHost
  const inSegments = before.segments.flatMap(({ networkId }) =>
    flushBackends(segmentName(plan.hash, networkId), listRetired(before, plan, networkId)),
  )
  return [...onHost, ...flushSandbox(before, plan), ...inSegments]
}

function flushSandbox(before: NetworkPlan, plan: NetworkPlan): readonly NetworkChange[] {
  const ports = plan.ingressPorts?.filter(isUdp) ?? []
  const sandbox = before.links.find(({ taskId }) => taskId === SANDBOX)
  if (sandbox === undefined || ports.length === 0) return []
  const namespace = namespaceName(plan.hash, SANDBOX)
  if (before.ingressPorts !== undefined) return flushPorts(namespace, before.ingressPorts, ports)
  // A restarted daemon must not flush whole ports, because working flows would change their task.
  // A flow that has found no task ends at the sandbox's own address.
  const retired = sandbox.networks.flatMap(({ networkId }) => listRetired(before, plan, networkId))
  return flushBackends(namespace, [sandbox.address, ...retired])
}

function flushPorts(
  namespace: string,
  before: readonly Port[],
  ports: readonly Port[],
): readonly NetworkChange[] {
  const changes: NetworkChange[] = []
  const retired = new Set<string>()
  for (const { publishedPort, targetPort, backends, openOn } of ports.filter(isUdp)) {
    const known = before.find((each) => isUdp(each) && each.publishedPort === publishedPort)
    const gone = known?.backends.filter((backend) => !backends.includes(backend)) ?? []
    const isNew =
      known === undefined ||
      known.targetPort !== targetPort ||
      known.openOn?.join() !== openOn?.join() ||
      (gone.length === known.backends.length && known.backends.join() !== backends.join())
    if (isNew) changes.push({ kind: 'flush-udp', namespace, publishedPort })
    else for (const address of gone) retired.add(address)
  }
  return [...changes, ...flushBackends(namespace, [...retired])]
}

/** Returns the addresses of a network's tasks that have stopped serving. */
function listRetired(before: NetworkPlan, plan: NetworkPlan, networkId: string): readonly string[] {
  const [last, next] = [before, plan].map(({ virtualIps }) => virtualIps.get(networkId))
  if (next === undefined || last === next || !plan.segmentTables.has(networkId)) return []
  const backends = listBackends(next)
  if (last !== undefined) return [...listBackends(last)].filter((each) => !backends.has(each))
  // A restarted daemon does not know the old backends, but it has read all addresses from the kernel.
  const [old, wanted] = [before, plan].map(({ segments }) =>
    segments.find((segment) => segment.networkId === networkId),
  )
  const idle = new Set(
    wanted?.endpoints
      ?.filter(({ serviceId, serving }) => serviceId !== '' && !serving)
      .flatMap(({ addresses }) => addresses),
  )
  return [...(old?.neighbours.keys() ?? [])].filter(
    (address) => idle.has(address) || !wanted?.neighbours.has(address),
  )
}

function listBackends(virtualIps: readonly VirtualIp[]): ReadonlySet<string> {
  return new Set(virtualIps.flatMap((virtualIp) => virtualIp.backends))
}

function flushBackends(namespace: string, addresses: readonly string[]): readonly NetworkChange[] {
  return addresses.length === 0 ? [] : [{ kind: 'flush-backends', namespace, addresses }]
}

function isUdp({ protocol }: Port): boolean {
  return protocol === 'udp'
}
