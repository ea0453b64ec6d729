/** Removes the private keys from the stored objects of routes, for callers with limited rights. */
import type { HostCertificate, Routing } from '../../../proto/gen/routes.ts'

export function withoutRoutingKeys({ spec, account, localCa, ...routing }: Routing): Routing {
  return {
    ...routing,
    spec: spec && { ...spec, acme: spec.acme && { ...spec.acme, eabKey: '' } },
    account: account && { ...account, keyPem: '' },
    localCa: localCa && { ...localCa, keyPem: '' },
  }
}

export function withoutCertificateKeys(certificate: HostCertificate): HostCertificate {
  const { issued, order } = certificate
  return {
    ...certificate,
    issued: issued && { ...issued, keyPem: '' },
    order: order && { ...order, keyPem: '' },
  }
}
