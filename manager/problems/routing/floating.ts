/** Finds the problems of the floating address, from what the routers report about it. */

import { quote } from '../../../lib/shell/quote.ts'
import type { Node } from '../../../proto/gen/objects.ts'
import { RAFT_PORT } from '../../../rules/swarm-ports.ts'
import { holdsFloating, listFloatingRouters } from '../../model/routes/floating.ts'
import { findRouting, getRoutingSpec, listRoutedServices } from '../../model/routes/routes.ts'
import type { View } from '../../store/view.ts'
import { formatNodes } from '../broken-links.ts'
import type { Facts } from '../facts.ts'
import { ADMINISTRATORS, hashText, type Problem, splitMessage } from '../problem.ts'

/** keepalived starts, and a handover is reported, within this time. */
const DELAY_MS = 10_000
const ALLOW_UDP = `allow ${RAFT_PORT}/udp between the routers, in each firewall on the way`

export function findFloatingProblems({ view }: Pick<Facts, 'view'>): readonly Problem[] {
  const { floatingAddress: address } = getRoutingSpec(view)
  if (address === '') return checkRestored(view)
  if (view.nodes.size === 0) return []
  const routers = listFloatingRouters(view).filter(({ status }) => status?.state !== 'down')
  const errorOf = ({ description }: Node): string => description?.router?.floatingError ?? ''
  const failing = [...Map.groupBy(routers.filter(errorOf), errorOf)].map(([error, nodes]) => {
    const { title, cause } = splitMessage(error)
    const key = `floating ${hashText(error.replace(/\d+/g, ''))}`
    return newProblem(key, 'problem', `${formatNodes(nodes)}: ${title}`, cause)
  })
  return failing.length > 0 ? failing : checkHolders(view, address, routers)
}

function checkRestored(view: View): readonly Problem[] {
  const { restoredAddress: address = '', restoredHook: hook = '' } = findRouting(view) ?? {}
  if (address === '') return []
  const word = /^[\w/.-]*$/.test(hook) ? hook : quote(hook)
  const flags = `--floating-address ${address}${word && ` --floating-hook ${word}`}`
  const fix = `if it replaces the original, run: tsswarm route update ${flags}`
  const title = `the floating address ${address} is off`
  return [newProblem('floating', 'warning', title, 'this swarm was restored', fix)]
}

function checkHolders(view: View, address: string, routers: readonly Node[]): readonly Problem[] {
  const [routed] = listRoutedServices(view)
  const title = `the floating address ${address}`
  if (routed === undefined && getRoutingSpec(view).apiHost === '') {
    const cause = 'routers run only while the swarm has a route'
    return [newProblem('floating', 'warning', `nobody holds ${title}`, cause, 'add a route')]
  }
  const holders = routers.filter(holdsFloating)
  // The last report of a router whose daemon is stopped may be old.
  const reporting = holders.filter(({ status }) => status?.state === 'ready')
  if (reporting.length > 1) {
    const cause = `${formatNodes(reporting)} do not hear each other`
    const fix = `${ALLOW_UDP}. A router's own firewall must also let the IP protocol 112 (VRRP) out`
    return [newProblem('floating', 'problem', `several routers hold ${title}`, cause, fix)]
  }
  if (holders.length === 0 && routers.every(({ status }) => status?.state === 'ready')) {
    const cause = 'it needs a router that serves and has an IPv4 address'
    const fix = "see 'tsswarm route ls', and floating.log in the routers' state directories"
    return [newProblem('floating', 'problem', `nobody holds ${title}`, cause, fix)]
  }
  if (routers.length > 1) return []
  const fix =
    'start or add a router. Only the eight oldest take part, so remove those that are gone'
  return [
    newProblem('floating spare', 'warning', `${title} cannot move`, 'one router is left', fix),
  ]
}

function newProblem(
  key: string,
  severity: Problem['severity'],
  title: string,
  cause: string,
  fix = '',
): Problem {
  const subject = ADMINISTRATORS
  // The dashboard shows the problems with such a key on its screen of routes.
  return {
    key: `routing ${key}`,
    check: 'routes',
    severity,
    subject,
    title,
    cause,
    fix,
    delayMs: DELAY_MS,
  }
}
