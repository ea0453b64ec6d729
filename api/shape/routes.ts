/** Converts routes, their settings and their certificates to and from JSON. They are a tsswarm extension. */
import type { CertificateStatus, RouteStatus } from '../../manager/model/routes/status.ts'
import {
  type AcmeSpec,
  emptyAcmeSpec,
  emptyRoutingSpec,
  type RoutingSpec,
} from '../../proto/gen/routes.ts'
import type { AcmeJson, CertificateJson, RouteJson, RoutingJson } from '../../rules/api/routes.ts'
import { formatLogin } from '../../rules/routes/login.ts'
import { formatSetTime } from '../time.ts'
import {
  count32,
  declared,
  fieldsOf,
  flag,
  labels,
  list,
  maybe,
  type Shape,
  text,
} from './shape.ts'

const ofAcme = fieldsOf<AcmeSpec>()
const acmeSpec: Shape<AcmeSpec, AcmeJson> = declared(emptyAcmeSpec, {
  Directory: ofAcme.some('directory', text),
  Email: ofAcme.some('email', text),
  Profile: ofAcme.some('profile', text),
  EABID: ofAcme.some('eabId', text),
  EABKey: { ...ofAcme.some('eabKey', text), write: () => undefined },
  Root: ofAcme.some('rootPem', text),
  DNSHook: ofAcme.some('dnsHook', text),
  Resolver: ofAcme.some('resolver', text),
  Wildcards: ofAcme.some('wildcards', list(text)),
})

const of = fieldsOf<RoutingSpec>()
export const routingSpec: Shape<RoutingSpec, RoutingJson> = declared(emptyRoutingSpec, {
  NodeLabel: of.some('nodeLabel', text),
  HTTPPort: of.some('httpPort', count32),
  HTTPSPort: of.some('httpsPort', count32),
  TrustedProxies: of.some('trustedProxies', list(text)),
  ProxyProtocol: of.some('proxyProtocol', flag),
  ClientHeader: of.some('clientHeader', text),
  MaxHeaderBytes: of.some('maxHeaderBytes', count32),
  AccessLog: of.some('accessLog', flag),
  FloatingAddress: of.some('floatingAddress', text),
  FloatingHook: of.some('floatingHook', text),
  APIHost: of.some('apiHost', text),
  PreviewLogin: of.some('previewLogin', text),
  ACME: of.some('acme', maybe(acmeSpec)),
  Middlewares: of.some('middlewares', labels),
})

export function certificateToJson({
  certificate,
  state,
  problem,
  retryMs,
}: CertificateStatus): CertificateJson {
  const { issued } = certificate ?? {}
  return {
    ID: certificate?.id,
    Source: certificate?.source,
    State: state,
    Issuer: issued?.issuer,
    ExpiresAt: formatSetTime(issued?.expiresMs),
    RenewsAt: formatSetTime(issued?.renewMs),
    Problem: problem || undefined,
    RetryAt: formatSetTime(retryMs),
  }
}

export function routeToJson(status: RouteStatus): RouteJson {
  const { key, url, route, service, logins, healthy, wanted, certificate, problem } = status
  return {
    Name: key,
    URL: url,
    Host: route.host,
    Path: route.path,
    Port: route.port || undefined,
    Redirect: route.redirect?.url,
    Logins: logins.length > 0 ? logins.map(formatLogin) : undefined,
    ServiceID: service.id,
    Service: service.spec?.annotations?.name ?? '',
    HealthyTasks: healthy,
    DesiredTasks: wanted,
    Certificate: certificate && certificateToJson(certificate),
    Problem: problem || undefined,
  }
}
