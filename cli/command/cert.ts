/** `tsswarm cert` manages the certificates of routes (docs/routes.md#certificates). */
import { type CommandSpec, forEachArgument, type Invocation } from '../command.ts'
import { formatCertificate, listCertificateWarnings } from '../route/certificate-cell.ts'
import { FORMAT_FLAG, NO_TRUNC_FLAG, printListing, QUIET_IDS_FLAG } from '../text/list.ts'
import { readPem } from '../text/read-text.ts'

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
      const added = await client.ask('POST /certificates', { body })
      if (flags.has('json')) return world.print(JSON.stringify(added))
      world.print(added.ID)
      world.warn(`Routes for ${(added.Hosts).join(', ')} use this certificate now.`)
    },
  },
  {
    name: 'rm',
    aliases: ['remove'],
    summary: 'Remove certificates; a host that needs one gets a new one',
    args: '<certificate...>',
    flags: [],
    examples: ['tsswarm cert rm shop.example.com'],
    run: (invocation) => changeEach(invocation, 'DELETE /certificates/:id'),
  },
  {
    name: 'retry',
    summary: 'Repeat failed orders now',
    args: '<certificate...>',
    flags: [],
    examples: ['tsswarm cert retry shop.example.com'],
    run: (invocation) => changeEach(invocation, 'POST /certificates/:id/retry'),
  },
  {
    name: 'ca',
    summary: 'Print the root certificate for names under .test, .localhost and .internal',
    args: '',
    flags: [],
    examples: ['tsswarm cert ca'],
    run: async ({ flags, world, client }) => {
      const ca = await client.ask('GET /routing/ca', {})
      if (flags.has('json')) return world.print(JSON.stringify(ca))
      for (const line of ca.Certificate.trimEnd().split('\n')) world.print(line)
    },
  },
]

function changeEach(
  { args, flags, world, client }: Invocation,
  key: 'DELETE /certificates/:id' | 'POST /certificates/:id/retry',
): Promise<void> {
  return forEachArgument(args, async (name) => {
    await client.ask(key, { id: name })
    world.print(flags.has('json') ? JSON.stringify({ Name: name }) : name)
  })
}

async function listCertificates({ flags, world, client }: Invocation): Promise<void> {
  const certificates = await client.ask('GET /certificates', {})
  const nowMs = world.nowMs()
  printListing(world, flags, {
    rows: certificates.map((certificate) => ({
      ID: certificate.ID.slice(0, flags.has('no-trunc') ? undefined : SHORT_ID_LENGTH),
      Hosts: certificate.Hosts.join(', '),
      Source: certificate.Source,
      State: formatCertificate(certificate, nowMs),
      Used: certificate.UsedBy.length > 0 ? 'yes' : 'no',
      Issuer: certificate.Issuer ?? '',
    })),
    columns: [
      { cell: '{{.ID}}', weight: 4 },
      { cell: '{{.Hosts}}', weight: 6, widthMin: 20 },
      { cell: '{{.Source}}', weight: 3 },
      { cell: '{{.State}}', weight: 5 },
      { cell: '{{.Used}}', heading: 'IN USE', weight: 2 },
      { cell: '{{.Issuer}}', weight: 1 },
    ],
    quiet: '{{.ID}}',
    raw: { id: 'ID', hosts: 'Hosts', source: 'Source', state: 'State' },
    configKey: 'certificatesFormat',
    objects: certificates,
  })
  for (const certificate of certificates.filter((each) => each.UsedBy.length > 0))
    for (const warning of listCertificateWarnings(certificate.Name, certificate, nowMs))
      world.warn(`warning: ${warning}`)
}
