/** Describes a token's quota for the audit log. */
import { formatQuota } from '../../rules/quota.ts'
import { findMember } from './shape.ts'

const HOSTS_LENGTH_MAX = 500

/** Returns the audit log's field for the quota in a request that has not been validated yet. */
export function describeQuota(body: unknown): { readonly Quota?: string } {
  const [tasks = 0, nanoCpus = 0, memoryBytes = 0] = ['Tasks', 'NanoCPUs', 'MemoryBytes']
    .map((name) => findMember(findMember(body, 'Quota'), name))
    .map((value) => (typeof value === 'number' ? value : 0))
  const previews = findMember(body, 'PreviewsOnly') === true ? 'only previews' : ''
  const given = findMember(body, 'Domains')
  const domains = Array.isArray(given) ? given.filter((each) => typeof each === 'string') : []
  const hosts = domains.length > 0 ? `only ${domains.join(' and ')}`.slice(0, HOSTS_LENGTH_MAX) : ''
  const text = [formatQuota({ tasks, nanoCpus, memoryBytes }), previews, hosts]
    .filter(Boolean)
    .join(', ')
  return text === '' ? {} : { Quota: text }
}
