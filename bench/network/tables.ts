/**
 * Measures how fast a host with many tasks updates its load balancer. The benchmark repeatedly
 * disables a task that runs on a second host. Each time, it measures how long the first host's
 * kernel takes to stop routing connections to that task.
 */

import { segmentName } from '../../engine/network/names.ts'
import type { NetworkTable } from '../../engine/network/swarm/network-table.ts'
import { emptyNetworkService } from '../../proto/gen/dispatcher.ts'
import { emptyIpamConfig } from '../../proto/gen/specs.ts'
import { network } from '../../test/build.ts'
import { listBackends } from '../../test/e2e/namespaces.ts'
import {
  attach,
  type Member,
  newMember,
  newTable,
  setTables,
  type ToldHost,
} from '../../test/e2e/told-hosts.ts'

const NETWORKS = 10
const TASKS = 20
/**
 * The number of backends of each network's service. The benchmark has two hosts: the backends run
 * on the second, and their clients on the first.
 */
const BACKENDS = 5

/**
 * Returns how long the host takes to apply each change after receiving the new network state, in
 * milliseconds.
 */
export async function timeChanges(
  [here, elsewhere]: readonly [ToldHost, ToldHost],
  changes: number,
): Promise<readonly number[]> {
  const plans = Array.from({ length: NETWORKS }, (_, at) => planNetwork(at, here, elsewhere))
  let tables = plans.map((plan) => newNetworkTable(plan, plan.backends))
  await setTables(here, tables)
  await Promise.all(plans.flatMap(({ tasks }) => tasks).map(attach))
  const times: number[] = []
  for (let change = 0; change < changes; change++) {
    const at = change % NETWORKS
    const plan = plans[at]
    if (plan === undefined) break
    // Simulate a task replacement: remove one backend from this network's load balancer, and
    // restore the backend that was removed before.
    const stopped = plan.backends[Math.floor(change / NETWORKS) % BACKENDS]
    const serving = plan.backends.filter((backend) => backend !== stopped)
    tables = tables.with(at, newNetworkTable(plan, serving))
    const start = performance.now()
    await setTables(here, tables)
    times.push(performance.now() - start)
    const address = stopped?.endpoint.addresses[0] ?? ''
    mustLeadElsewhere(segmentName(here.paths.hash, plan.id), address)
  }
  return times
}

type NetworkPlan = {
  readonly id: string
  readonly number: number
  readonly tasks: readonly Member[]
  readonly backends: readonly Member[]
}

function planNetwork(number: number, here: ToldHost, elsewhere: ToldHost): NetworkPlan {
  const id = `many${number}`
  const newMembers = (host: ToldHost, count: number, first: number): readonly Member[] =>
    Array.from({ length: count }, (_, at) => {
      const address = `10.8.${number}.${first + at}`
      const serviceId = host === here ? '' : 'web'
      const taskId = `n${number}t${first + at}`
      return newMember({ host, networkId: id }, { id: taskId, addresses: [address], serviceId })
    })
  return {
    id,
    number,
    tasks: newMembers(here, TASKS, 2),
    backends: newMembers(elsewhere, BACKENDS, 100),
  }
}

function newNetworkTable(
  { id, number, tasks, backends }: NetworkPlan,
  serving: readonly Member[],
): NetworkTable {
  const members = backends.map((member) => ({
    ...member,
    endpoint: { ...member.endpoint, serving: serving.includes(member) },
  }))
  const ipam = [{ ...emptyIpamConfig, subnet: `10.8.${number}.0/24`, gateway: `10.8.${number}.1` }]
  const web = { ...emptyNetworkService, id: 'web', name: 'web', virtualIps: [`10.8.${number}.200`] }
  const described = network({ id, vni: 1_049_000 + number, mtu: 1_450, ipam })
  return newTable(described, [...tasks, ...members], [web])
}

function mustLeadElsewhere(namespace: string, address: string): void {
  if (listBackends(namespace).includes(address))
    throw new Error(`${namespace}: connections still go to ${address}`)
}
