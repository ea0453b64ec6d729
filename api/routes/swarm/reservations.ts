/**
 * `GET /tsswarm/v1/reservations` lists each service's resource reservations on each node. This
 * helps users find out why a task is waiting for resources.
 */

import { nameOfNode } from '../../../manager/model/node.ts'
import { listReservations, sumReservations } from '../../../manager/model/reservations.ts'
import type { View } from '../../../manager/store/view.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { emptyResources, type Resources } from '../../../proto/gen/types.ts'
import type { ApiRequest } from '../../request.ts'
import { type Answer, type Api, json, type Route, readView } from '../../route.ts'
import { genericResourcesToJson } from '../../shape/objects.ts'
import type { JsonObject } from '../../shape/shape.ts'

const text = { type: 'string' }
const RESOURCES_SCHEMA: JsonObject = {
  type: 'object',
  required: ['NanoCPUs', 'MemoryBytes'],
  properties: {
    NanoCPUs: { type: 'integer' },
    MemoryBytes: { type: 'integer' },
    GenericResources: { type: 'array', items: { type: 'object' } },
  },
}
const SCHEMA: JsonObject = {
  type: 'array',
  items: {
    type: 'object',
    required: ['ID', 'Name', 'Total', 'Reserved', 'Services'],
    properties: {
      ID: { ...text, description: 'of the node' },
      Name: text,
      Total: RESOURCES_SCHEMA,
      Reserved: RESOURCES_SCHEMA,
      Services: {
        type: 'array',
        items: {
          type: 'object',
          required: ['ID', 'Name', 'Tasks', 'Reserved', 'Ports'],
          properties: {
            ID: text,
            Name: text,
            Tasks: { type: 'integer' },
            Reserved: RESOURCES_SCHEMA,
            Ports: { type: 'array', items: text, description: 'in mode host, such as tcp/8080' },
          },
        },
      },
    },
  },
}

export const reservationRoutes: readonly Route[] = [
  {
    method: 'GET',
    path: '/tsswarm/v1/reservations',
    permission: 'node:read',
    answer: async (api: Api, ask: ApiRequest): Promise<Answer> => {
      const view = await readView(api, ask)
      return json([...view.nodes.list()].map((node) => describeNode(view, node)))
    },
    operation: {
      id: 'listReservations',
      summary: 'What is reserved on each node, by service',
      success: {
        status: 200,
        description: 'all nodes',
        contentType: 'application/json',
        schema: SCHEMA,
      },
    },
  },
]

function describeNode(view: View, node: Node): JsonObject {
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

function toJson({ nanoCpus, memoryBytes, generic }: Resources): JsonObject {
  return {
    NanoCPUs: nanoCpus,
    MemoryBytes: memoryBytes,
    GenericResources: genericResourcesToJson(generic),
  }
}
