/**
 * `GET /tsswarm/v1/reservations` lists each service's resource reservations on each node. This
 * helps users find out why a task is waiting for resources.
 */

import { nameOfNode } from '../../../manager/model/node.ts'
import { listReservations, sumReservations } from '../../../manager/model/reservations.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyResources, type Resources } from '../../../proto/gen/types.ts'
import type { ReservationsJson, ResourcesJson } from '../../../rules/api/cluster.ts'
import { type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { genericResourcesToJson } from '../../shape/objects.ts'

export const reservationRoutes: readonly Route[] = [
  serve('GET /reservations', async (api, ask) => {
    const view = await readView(api, ask)
    return [...view.nodes.list()].map((node) => describeNode(view, node))
  }),
]

function describeNode(view: View, node: Node): ReservationsJson {
  const reservations = listReservations(view, node.id)
  return {
    ID: node.id,
    Name: nameOfNode(node),
    Total: toJson(node.description?.resources ?? emptyResources),
    Reserved: toJson(sumReservations(reservations)),
    Services: reservations.map(({ serviceId, serviceName, tasks, resources, ports }) => ({
      ID: serviceId,
      Name: serviceName,
      Tasks: tasks,
      Reserved: toJson(resources),
      Ports: ports,
    })),
  }
}

function toJson({ nanoCpus, memoryBytes, generic }: Resources): ResourcesJson {
  return {
    NanoCPUs: nanoCpus,
    MemoryBytes: memoryBytes,
    GenericResources: genericResourcesToJson(generic),
  }
}
