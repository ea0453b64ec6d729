/** Decides which stored certificate serves a host, and which hosts need one from the leader. */
import type { HostCertificate, Route } from '../../../proto/gen/routes.ts'
import { ANY_HOST, endsTls, getWildcard, needsCertificate } from '../../../rules/routes/route.ts'
import type { View } from '../../store/view.ts'
import { getAcmeSpec } from './acme.ts'
import { getRoutingSpec, listRoutedServices, listRoutes } from './routes.ts'

/** Returns the hosts whose routes need a certificate, and that of the API, sorted. */
export function listCertifiedHosts(view: View, routes = listAllRoutes(view)): readonly string[] {
  const hosts = routes.filter(needsCertificate).map(({ host }) => host)
  return [...new Set([...hosts, getRoutingSpec(view).apiHost])].filter(Boolean).sort()
}

/** Returns the hosts that routes name, and those that a route for all hosts has a certificate for. */
export function listServedHosts(
  view: View,
  routes = listAllRoutes(view),
  certificates: readonly HostCertificate[] = [...view.certificates.list()],
): ReadonlySet<string> {
  return new Set([...listCertifiedHosts(view, routes), ...listOtherHosts(routes, certificates)])
}

function listAllRoutes(view: View): readonly Route[] {
  return [...listRoutedServices(view)].flatMap(({ spec }) => listRoutes(view, spec))
}

/** Returns the hosts and wildcards of the certificates that the route `*` serves. */
export function listOtherHosts(
  routes: readonly Route[],
  certificates: readonly HostCertificate[],
): readonly string[] {
  const open = routes.filter((route) => route.host === ANY_HOST && endsTls(route))
  const isOnDemand = open.some(({ approvalPath }) => approvalPath !== '')
  return certificates
    .filter(({ source }) => (source === 'user' ? open.length > 0 : isOnDemand))
    .flatMap(({ issued }) => issued?.hosts ?? [])
    .sort()
}

/**
 * Returns a function that finds the certificate of a host. A user's certificate comes first, even
 * after it has expired, so that no name is sent to an authority by surprise. Among several, the one
 * that lasts longest is chosen. A host under a shared wildcard keeps a certificate that it has, until
 * the wildcard has one.
 */
export function newCertificateFinder(
  view: View,
  certificates: Iterable<HostCertificate> = view.certificates.list(),
): (host: string) => HostCertificate | undefined {
  const own = new Map<string, HostCertificate>()
  const managed = new Map<string, HostCertificate>()
  for (const certificate of certificates) {
    if (certificate.source !== 'user') managed.set(certificate.name, certificate)
    else
      for (const host of certificate.issued?.hosts ?? [])
        own.set(host, chooseLonger(own.get(host), certificate) ?? certificate)
  }
  const findManaged = (host: string): HostCertificate | undefined => {
    const [shared, single] = [managed.get(getOrderedName(view, host)), managed.get(host)]
    return shared?.issued === undefined && single?.issued !== undefined ? single : shared
  }
  return (host) => chooseLonger(own.get(host), own.get(getWildcard(host))) ?? findManaged(host)
}

/** Returns the name for which the leader gets the host's certificate. */
export function getOrderedName(view: View, host: string): string {
  const wildcard = getWildcard(host)
  return getAcmeSpec(view).wildcards.includes(wildcard) ? wildcard : host
}

function chooseLonger(
  first: HostCertificate | undefined,
  second: HostCertificate | undefined,
): HostCertificate | undefined {
  return (second?.issued?.expiresMs ?? 0) > (first?.issued?.expiresMs ?? 0) ? second : first
}
