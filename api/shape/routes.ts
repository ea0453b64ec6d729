/** Converts routes, their settings and their certificates to and from JSON. They are a tsswarm extension. */
import {
  CERTIFICATE_STATES,
  type CertificateStatus,
  type RouteStatus,
} from '../../manager/model/routes/status.ts'
import {
  type AcmeSpec,
  emptyAcmeSpec,
  emptyRoutingSpec,
  type RoutingSpec,
} from '../../proto/gen/routes.ts'
import {
  count32,
  fieldsOf,
  flag,
  type JsonObject,
  labels,
  list,
  maybe,
  object,
  type Shape,
  text,
} from './shape.ts'

const ofAcme = fieldsOf<AcmeSpec>()
const acmeSpec: Shape<AcmeSpec> = object(emptyAcmeSpec, {
  Directory: ofAcme.some('directory', text),
  Email: ofAcme.some('email', text),
  Profile: ofAcme.some('profile', text),
  EABID: ofAcme.some('eabId', text),
  EABKey: { ...ofAcme.some('eabKey', text), write: () => undefined },
  Root: ofAcme.some('rootPem', text),
  DNSHook: ofAcme.some('dnsHook', text),
  Resolver: ofAcme.some('resolver', text),
})

const of = fieldsOf<RoutingSpec>()
export const routingSpec: Shape<RoutingSpec> = object(emptyRoutingSpec, {
  NodeLabel: of.some('nodeLabel', text),
  HTTPPort: of.some('httpPort', count32),
  HTTPSPort: of.some('httpsPort', count32),
  TrustedProxies: of.some('trustedProxies', list(text)),
  ProxyProtocol: of.some('proxyProtocol', flag),
  AccessLog: of.some('accessLog', flag),
  ACME: of.some('acme', maybe(acmeSpec)),
  Middlewares: of.some('middlewares', labels),
})

export type NewCertificate = { readonly chain: string; readonly key: string }

const ofNew = fieldsOf<NewCertificate>()
export const newCertificate: Shape<NewCertificate> = object(
  { chain: '', key: '' },
  { Certificate: ofNew.always('chain', text), Key: ofNew.always('key', text) },
  { required: ['Certificate', 'Key'] },
)

export function certificateToJson({
  certificate,
  state,
  problem,
  retryMs,
}: CertificateStatus): JsonObject {
  const { issued } = certificate ?? {}
  return {
    ID: certificate?.id,
    Source: certificate?.source,
    State: state,
    Issuer: issued?.issuer,
    ExpiresAt: formatTime(issued?.expiresMs),
    RenewsAt: formatTime(issued?.renewMs),
    Problem: problem || undefined,
    RetryAt: formatTime(retryMs),
  }
}

export function routeToJson(status: RouteStatus): JsonObject {
  const { key, url, route, service, healthy, wanted, certificate, problem } = status
  return {
    Name: key,
    URL: url,
    Host: route.host,
    Path: route.path,
    Port: route.port || undefined,
    Redirect: route.redirect?.url,
    ServiceID: service.id,
    Service: service.spec?.annotations?.name,
    HealthyTasks: healthy,
    DesiredTasks: wanted,
    Certificate: certificate && certificateToJson(certificate),
    Problem: problem || undefined,
  }
}

function formatTime(wallMs: number | undefined): string | undefined {
  return wallMs ? new Date(wallMs).toISOString() : undefined
}

const string = { type: 'string' }
const integer = { type: 'integer' }
const time = { type: 'string', format: 'date-time' }

export const CERTIFICATE_PROPERTIES: JsonObject = {
  ID: string,
  Source: { ...string, enum: ['acme', 'local', 'user'] },
  State: { ...string, enum: CERTIFICATE_STATES },
  Issuer: string,
  ExpiresAt: time,
  RenewsAt: time,
  Problem: { ...string, description: 'the cause and the next step' },
  RetryAt: time,
}

export const ROUTE_SCHEMA: JsonObject = {
  type: 'object',
  required: ['Name', 'URL', 'Host', 'Path', 'ServiceID', 'Service', 'HealthyTasks', 'DesiredTasks'],
  properties: {
    Name: string,
    URL: string,
    Host: string,
    Path: string,
    Port: { ...integer, description: "the container's port; absent if the image names it" },
    Redirect: string,
    ServiceID: string,
    Service: string,
    HealthyTasks: integer,
    DesiredTasks: integer,
    Certificate: { type: 'object', required: ['State'], properties: CERTIFICATE_PROPERTIES },
    Problem: { ...string, description: 'why the routers cannot reach the tasks' },
  },
}
