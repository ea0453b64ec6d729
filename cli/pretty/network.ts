/** Formats the output of `network inspect --pretty`. */
import {
  flagAt,
  type Json,
  labelsAt,
  listAt,
  objectAt,
  textAt,
  textsAt,
} from '../../lib/json/json.ts'
import { alignColumns } from '../text/table.ts'
import { formatLines, labelLines } from './lines.ts'

export function formatNetwork(network: Json): string {
  const subnets = listAt(network, 'IPAM', 'Config').map((each) => textAt(each, 'Subnet'))
  const services = Object.entries(objectAt(network, 'Services')).map(
    ([name, service]) => [name, textAt(service, 'VIP')] as const,
  )
  const lines = formatLines([
    ['ID', textAt(network, 'Id')],
    ['Name', textAt(network, 'Name')],
    ['Driver', textAt(network, 'Driver')],
    ['Scope', textAt(network, 'Scope')],
    ['Subnets', subnets.join(', ')],
    ['Labels', labelLines(labelsAt(network, 'Labels'))],
    ['Options', labelLines(labelsAt(network, 'Options'))],
    ['Services', labelLines(new Map(services))],
    ['Created at', textAt(network, 'Created')],
    ['Warnings', textsAt(network, 'Warnings').join('; ')],
  ])
  const nodes = listAt(network, 'Nodes')
  return nodes.length === 0 ? lines : `${lines}\n\n${formatNodeStates(nodes)}`
}

/**
 * Formats the network's actual state on each node, such as endpoints and virtual IPs, and marks
 * where it differs from the managers' state.
 */
function formatNodeStates(nodes: readonly Json[]): string {
  const rows = nodes.flatMap((node) => {
    const name = textAt(node, 'Name')
    const state = textAt(node, 'State')
    const endpoints = listAt(node, 'Endpoints').map((each) =>
      [
        `endpoint ${textAt(each, 'Address')}`,
        `${textAt(each, 'MacAddress')} at ${textAt(each, 'NodeAddr')}`,
        holdersOf(each),
      ].join('\t'),
    )
    const virtualIps = listAt(node, 'VirtualIPs').map((each) =>
      [
        `virtual IP ${textAt(each, 'Address')}`,
        textsAt(each, 'Backends').join(', ') || 'nobody',
        holdersOf(each),
      ].join('\t'),
    )
    const held = [...endpoints, ...virtualIps].map((row) => `${name}\t${row}`)
    const wrong = listAt(node, 'Differences').map((each) => textAt(each, 'Message'))
    const reason = [textAt(node, 'Error'), ...wrong].filter((text) => text !== '').join('; ')
    return [...held, [name, state, reason].join('\t')]
  })
  return alignColumns(['NODE\tENTRY\tVALUE\tHELD BY', ...rows])
}

function holdersOf(entry: Json): string {
  const holders = [flagAt(entry, 'Agent') ? 'agent' : '', flagAt(entry, 'Kernel') ? 'kernel' : '']
  return holders.filter((holder) => holder !== '').join(', ')
}
