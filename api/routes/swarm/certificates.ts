/** Lists, adds and removes the certificates of routes (docs/routes.md). No reply has a private key. */
import { refusal } from '../../../lib/errors.ts'
import { parseServerCertificate } from '../../../lib/io/host-certificate.ts'
import {
  listServedHosts,
  newCertificateFinder,
} from '../../../manager/model/routes/certificates.ts'
import { findRouting } from '../../../manager/model/routes/routes.ts'
import { getCertificateStatus } from '../../../manager/model/routes/status.ts'
import { emptyIssuedCertificate, type RoutingChange } from '../../../proto/gen/routes.ts'
import { findObject } from '../../query.ts'
import type { ApiRequest } from '../../request.ts'
import { type Api, type Route, readView } from '../../route.ts'
import { serve } from '../../serve.ts'
import { certificateToJson } from '../../shape/routes.ts'

export const certificateRoutes: readonly Route[] = [
  serve('GET /certificates', async (api, ask) => {
    const view = await readView(api, ask)
    const findCertificate = newCertificateFinder(view)
    const used = Map.groupBy(listServedHosts(view), (host) => findCertificate(host)?.id)
    const sorted = [...view.certificates.list()].sort((a, b) => (a.name < b.name ? -1 : 1))
    return sorted.map((certificate) => ({
      Name: certificate.name,
      ...certificateToJson(getCertificateStatus(view, certificate, api.wallMs())),
      ID: certificate.id,
      Source: certificate.source,
      Hosts: certificate.issued?.hosts ?? [certificate.name],
      UsedBy: used.get(certificate.id) ?? [],
    }))
  }),
  serve('POST /certificates', async (api, _ask, { body: { Certificate, Key } }) => {
    const issued = { ...emptyIssuedCertificate, ...parseServerCertificate(Certificate, Key) }
    if (issued.expiresMs <= api.wallMs())
      throw refusal(`the certificate expired on ${new Date(issued.expiresMs).toISOString()}`)
    if (issued.validFromMs > api.wallMs())
      throw refusal(
        `the certificate is not valid before ${new Date(issued.validFromMs).toISOString()}: add it then`,
      )
    const body = { kind: 'addCertificate', addCertificate: issued } as const
    const { id } = await api.backend.write({ kind: 'routingChange', routingChange: { body } })
    return { ID: id, Hosts: issued.hosts }
  }),
  serve('DELETE /certificates/:id', (api, ask) =>
    change(api, ask, (id) => ({ kind: 'removeCertificateId', removeCertificateId: id })),
  ),
  serve('POST /certificates/:id/retry', (api, ask) =>
    change(api, ask, (id) => ({ kind: 'retryCertificateId', retryCertificateId: id })),
  ),
  serve('GET /routing/ca', async (api, ask) => {
    const ca = findRouting(await readView(api, ask))?.localCa
    if (ca !== undefined) return { Certificate: `${ca.certificatePem.trimEnd()}\n` }
    throw refusal(
      'the swarm has no local CA yet: it is created with the first route under .test, .localhost or .internal',
      'not-found',
    )
  }),
]

async function change(
  api: Api,
  ask: ApiRequest,
  toBody: (id: string) => RoutingChange['body'],
): Promise<void> {
  const { certificates } = await readView(api, ask)
  const { id } = findObject(
    {
      kind: 'certificate',
      get: (id) => certificates.get(id),
      list: () => certificates.list(),
      hasName: (certificate, name) => certificate.name === name.toLowerCase(),
    },
    ask.params['id'] ?? '',
  )
  await api.backend.write({ kind: 'routingChange', routingChange: { body: toBody(id) } })
}
