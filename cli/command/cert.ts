/** `tsswarm cert` manages the certificates of routes (docs/routes.md#certificates). */
import { listAt, textAt, textsAt } from '../../lib/json/json.ts'
import { type CommandSpec, forEachArgument, type Invocation } from '../command.ts'
import { formatCertificate, listCertificateWarnings } from '../route/certificate-cell.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing, QUIET_IDS_FLAG } from '../text/list.ts'
import { readPem } from '../text/read-text.ts'

const CERTIFICATES = '/tsswarm/v1/certificates'
const SHORT_ID_LENGTH = 12

export const certCommands: readonly CommandSpec[] = [
  {
    name: 'ls',
    aliases: ['list'],
    summary: 'List the certificates of routes',
    args: '',
    flags: [FORMAT_FLAG, NO_TRUNC_FLAG, QUIET_IDS_FLAG],
    examples: ['tsswarm cert ls'],
    run: listCertificates,
  },
  {
    name: 'add',
    summary: 'Add your own certificate, or replace the one for the same hosts',
    args: '<certificate> [key]',
    flags: [],
    examples: ['tsswarm cert add fullchain.pem privkey.pem'],
    run: async ({ args: [chain = '', key = chain], flags, world, client }) => {
      const body = { Certificate: readPem(chain, chain), Key: readPem(key, key) }
      const added = await client.post(CERTIFICATES, { body })
      if (flags.has('json')) return world.print(JSON.stringify(added))
      world.print(textAt(added, 'ID'))
      world.warn(`Routes for ${textsAt(added, 'Hosts').join(', ')} use this certificate now.`)
    },
  },
  {
    name: 'rm',
    aliases: ['remove'],
    summary: 'Remove certificates; a host that needs one gets a new one',
    args: '<certificate...>',
    flags: [],
    examples: ['tsswarm cert rm shop.example.com'],
    run: (invocation) => changeEach(invocation, (path) => invocation.client.delete(path)),
  },
  {
    name: 'retry',
    summary: 'Repeat failed orders now',
    args: '<certificate...>',
    flags: [],
    examples: ['tsswarm cert retry shop.example.com'],
    run: (invocation) =>
      changeEach(invocation, (path) => invocation.client.post(`${path}/retry`, {})),
  },
  {
    name: 'ca',
    summary: 'Print the root certificate for names under .test, .localhost and .internal',
    args: '',
    flags: [],
    examples: ['tsswarm cert ca'],
    run: async ({ flags, world, client }) => {
      const ca = await client.get('/tsswarm/v1/routing/ca')
      if (flags.has('json')) return world.print(JSON.stringify(ca))
      for (const line of textAt(ca, 'Certificate').trimEnd().split('\n')) world.print(line)
    },
  },
]

function changeEach(
  { args, flags, world }: Invocation,
  send: (path: string) => Promise<unknown>,
): Promise<void> {
  return forEachArgument(args, async (name) => {
    await send(`${CERTIFICATES}/${encodeURIComponent(name)}`)
    world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
  })
}

async function listCertificates({ flags, world, client }: Invocation): Promise<void> {
  const certificates = listAt(await client.get(CERTIFICATES))
  const nowMs = world.nowMs()
  printListing(world, flags, {
    rows: certificates.map((certificate) => ({
      ID: textAt(certificate, 'ID').slice(0, flags.has('no-trunc') ? undefined : SHORT_ID_LENGTH),
      Hosts: textsAt(certificate, 'Hosts').join(', '),
      Source: textAt(certificate, 'Source'),
      State: formatCertificate(certificate, nowMs),
      Used: textsAt(certificate, 'UsedBy').length > 0 ? 'yes' : 'no',
      Issuer: textAt(certificate, 'Issuer'),
    })),
    headings: {
      ID: 'ID',
      Hosts: 'HOSTS',
      Source: 'SOURCE',
      State: 'STATE',
      Used: 'IN USE',
      Issuer: 'ISSUER',
    },
    columns: [
      { cell: '{{.ID}}', weight: 4 },
      { cell: '{{.Hosts}}', weight: 6, widthMin: 20 },
      { cell: '{{.Source}}', weight: 3 },
      { cell: '{{.State}}', weight: 5 },
      { cell: '{{.Used}}', weight: 2 },
      { cell: '{{.Issuer}}', weight: 1 },
    ],
    quiet: '{{.ID}}',
    raw: { id: 'ID', hosts: 'Hosts', source: 'Source', state: 'State' },
    configKey: 'certificatesFormat',
    objects: certificates,
  })
  for (const certificate of certificates.filter((each) => textsAt(each, 'UsedBy').length > 0))
    for (const warning of listCertificateWarnings(textAt(certificate, 'Name'), certificate, nowMs))
      world.warn(`warning: ${warning}`)
}
