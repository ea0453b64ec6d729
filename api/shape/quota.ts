/** Reads a token's quota from a request, and describes it for the API's schema and the audit log. */
import { emptyQuota, type Quota } from '../../proto/gen/access.ts'
import { formatQuota } from '../../rules/quota.ts'
import { count, fieldsOf, findMember, type JsonObject, object, type Shape } from './shape.ts'

const of = fieldsOf<Quota>()
export const quota: Shape<Quota> = object<Quota>(emptyQuota, {
  Tasks: of.always('tasks', count),
  NanoCPUs: of.always('nanoCpus', count),
  MemoryBytes: of.always('memoryBytes', count),
})

/** Returns the audit log's field for the quota in a request that has not been validated yet. */
export function describeQuota(body: unknown): { readonly Quota?: string } {
  const [tasks = 0, nanoCpus = 0, memoryBytes = 0] = ['Tasks', 'NanoCPUs', 'MemoryBytes']
    .map((name) => findMember(findMember(body, 'Quota'), name))
    .map((value) => (typeof value === 'number' ? value : 0))
  const text = formatQuota({ tasks, nanoCpus, memoryBytes })
  return text === '' ? {} : { Quota: text }
}

const integer = { type: 'integer' }
const properties = { Tasks: integer, NanoCPUs: integer, MemoryBytes: integer }

/** The OpenAPI schemas of the fields that describe a quota. */
export const QUOTA_PROPERTIES: JsonObject = {
  Quota: {
    type: 'object',
    description: 'what the services in the scope may use; 0 means no limit; absent without a quota',
    properties,
  },
  Usage: {
    type: 'object',
    description: 'what the services in the scope use; absent without a quota',
    properties,
  },
}
