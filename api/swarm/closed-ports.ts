/**
 * Reports published ports that failed to open on some nodes, in two places:
 * - in a `ClosedPorts` field in the service's JSON, which Docker clients ignore
 * - as an error message on the service's running tasks, because Docker clients display only task
 *   errors
 */

import {
  findClosedPorts,
  findFailedHostPorts,
  listClosedPorts,
  type PortClosedOn,
} from '../../manager/model/closed-ports.ts'
import { nameOfNode } from '../../manager/model/node.ts'
import { hasPrivatePort, listOpenNodes } from '../../manager/model/specs/private-ports.ts'
import type { View } from '../../manager/store/view.ts'
import type { Service, Task } from '../../proto/gen/objects.ts'
import type { ServiceExtensions } from '../../rules/docker/extensions.ts'

/**
 * Returns a function that builds the `ClosedPorts` field of a service's JSON. The field is omitted
 * if all ports are open. It also names the nodes that cannot close the service's private ports.
 */
export function newClosedPortsWriter(
  view: View,
): (service: Service) => Pick<ServiceExtensions, 'ClosedPorts' | 'PrivatePortsOpenOn'> {
  const closed = listClosedPorts(view)
  const openNodes = listOpenNodes(view)
  return (service) => {
    const found = [...findClosedPorts(closed, service), ...findFailedHostPorts(view, service)]
    const isOpen = openNodes.length > 0 && hasPrivatePort(service.spec)
    const open = isOpen ? { PrivatePortsOpenOn: openNodes } : {}
    if (found.length === 0) return open
    return {
      ...open,
      ClosedPorts: found.map(({ port, node }) => ({
        Protocol: port.protocol,
        PublishedPort: port.publishedPort,
        NodeID: node.id,
        NodeName: nameOfNode(node),
        Reason: port.reason,
      })),
    }
  }
}

/**
 * Returns a function that prepares a task for API responses. If any node has failed to open a
 * published port of the task's service, the task is shown with that error. This applies only to
 * running tasks without an error.
 */
export function newPortErrors(view: View): (task: Task) => Task {
  const closed = listClosedPorts(view)
  if (closed.size === 0) return (task) => task
  return (task) => {
    const { status, desiredState, serviceId } = task
    const service = view.services.get(serviceId)
    const isRunning = status?.state === 'running' && desiredState === 'running'
    if (!isRunning || status.error !== '' || service === undefined) return task
    const error = findClosedPorts(closed, service).map(formatClosedPort).join('; ')
    return error === '' ? task : { ...task, status: { ...status, error } }
  }
}

/**
 * Describes a published port that is not open on a node. The string begins with the port and the
 * node, because Docker's clients show only about the first 30 characters.
 */
function formatClosedPort({ port, node }: PortClosedOn): string {
  return `${port.publishedPort}/${port.protocol} not open on ${nameOfNode(node)}: ${port.reason}`
}
