/**
 * `tsswarm node reservations` shows each node's reserved resources. Given node names, it shows how
 * much each service has reserved on those nodes. This helps explain why a task is pending while the
 * hosts are idle: the scheduler counts reservations, not actual usage.
 */
import { formatBytes } from '../../lib/amount.ts'
import { SwarmError } from '../../lib/errors.ts'
import { numberAt, textAt } from '../../lib/json/json.ts'
import type { ReservationsJson } from '../../rules/api/cluster.ts'
import type { CommandSpec } from '../command.ts'
import {
  FORMAT_FLAG,
  type ListColumn,
  NO_TRUNC_FLAG,
  printListing,
  sortByName,
} from '../text/list.ts'
import type { TemplateObject } from '../text/template.ts'

const HEADINGS = {
  Node: 'NODE',
  Service: 'SERVICE',
  Tasks: 'TASKS',
  CPUs: 'CPUS',
  Memory: 'MEMORY',
  Generic: 'GENERIC',
  Ports: 'HOST PORTS',
}

const SERVICE_COLUMN: ListColumn = {
  cell: '{{.Service}}',
  weight: 7,
  widthMin: 16,
  cut: 'middle',
}

export const reservationsCommand: CommandSpec = {
  name: 'reservations',
  summary: 'Show reserved resources per node, or per service on the given nodes',
  args: '[node...]',
  flags: [
    FORMAT_FLAG,
    NO_TRUNC_FLAG,
    { flags: '-q, --quiet', help: 'Only display node or service names' },
  ],
  examples: ['tsswarm node reservations', 'tsswarm node reservations worker1'],
  run: async ({ args, flags, world, client }) => {
    const all = sortByName(await client.ask('GET /reservations', {}), 'Name')
    for (const name of args)
      if (!all.some((node) => isNamed(node, name)))
        throw new SwarmError('not-found', `no such node: ${name}`)
    const named = all.filter((node) => args.some((name) => isNamed(node, name)))
    const isEach = args.length > 0
    printListing(world, flags, {
      rows: isEach ? named.flatMap(rowsOf) : all.map(rowOf),
      headings: HEADINGS,
      columns: [
        { cell: '{{.Node}}', weight: 6, widthMin: 12, cut: 'middle' },
        ...(isEach ? [SERVICE_COLUMN] : []),
        { cell: '{{.Tasks}}', weight: 3 },
        { cell: '{{.CPUs}}', weight: 5 },
        { cell: '{{.Memory}}', weight: 5 },
        { cell: '{{.Generic}}', weight: 2, widthMin: 10 },
        ...(isEach ? [{ cell: '{{.Ports}}', weight: 1, widthMin: 10 }] : []),
      ],
      quiet: isEach ? '{{.Service}}' : '{{.Node}}',
      raw: { node: 'Node', service: 'Service', cpus: 'CPUs', memory: 'Memory' },
      configKey: 'nodeReservationsFormat',
      objects: isEach ? named : all,
    })
  },
}

function isNamed(node: ReservationsJson, name: string): boolean {
  return node.Name === name || node.ID === name
}

function rowOf(node: ReservationsJson): TemplateObject {
  const cpus = (side: 'Reserved' | 'Total'): string => formatCpus(node[side].NanoCPUs)
  const memory = (side: 'Reserved' | 'Total'): string => formatBytes(node[side].MemoryBytes)
  const services = node.Services
  return {
    Node: node.Name,
    Service: services.map((service) => service.Name).join(','),
    Tasks: String(services.reduce<number>((sum, each) => sum + each.Tasks, 0)),
    CPUs: `${cpus('Reserved')} of ${cpus('Total')}`,
    Memory: `${memory('Reserved')} of ${memory('Total')}`,
    Generic: formatGeneric(node),
    Ports: services.flatMap((service) => service.Ports).join(','),
  }
}

function rowsOf(node: ReservationsJson): readonly TemplateObject[] {
  return node.Services.map((service) => ({
    Node: node.Name,
    Service: service.Name,
    Tasks: String(service.Tasks),
    CPUs: formatCpus(service.Reserved.NanoCPUs),
    Memory: formatBytes(service.Reserved.MemoryBytes),
    Generic: formatGeneric(service),
    Ports: service.Ports.join(','),
  }))
}

function formatCpus(nanoCpus: number): string {
  return String(Number((nanoCpus / 1e9).toFixed(2)))
}

/**
 * Formats reserved generic resources as a count per kind, such as `gpu=2`. The names of the
 * individual resources are not shown.
 */
function formatGeneric(owner: Pick<ReservationsJson, 'Reserved'>): string {
  return (owner.Reserved.GenericResources ?? [])
    .map((each) => {
      const kind = textAt(each, 'DiscreteResourceSpec', 'Kind')
      return `${kind}=${numberAt(each, 'DiscreteResourceSpec', 'Value')}`
    })
    .join(',')
}
