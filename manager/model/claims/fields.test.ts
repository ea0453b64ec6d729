/**
 * Tests that somebody has decided who owns each stored host, port, path and secret. It finds the
 * fields by their names. A new one must enter the table of claims, or get a reason here.
 */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readTree } from '../../../proto/generate.ts'
import type { CLAIMS } from './table.ts'

const NAMING = /(^|_)(host|hostname|port|path|secret)s?(_(name|id)s?)?$/

/** The fields from which each part of the table is derived. Routes are stored as text. */
const CLAIMED: Readonly<Record<keyof typeof CLAIMS, string>> = {
  hosts: 'RoutingSpec.apiHost IssuedCertificate.hosts',
  ports: 'Cluster.dataPathPort NodeDescription.imagePort PathKey.port',
  secrets: 'BackupDestination.passwordSecret BackupDestination.credentialsSecret',
}

const EXEMPT: Readonly<Record<string, string>> = {
  'a node reports it, and it reserves nothing': `NodeDescription.hostname HostClone.hostname
    NodeDescription.closedPorts ClosedPort.publishedPort TaskStatus.hostPorts
    ContainerStatus.exposedPorts Activity.listeningPorts Listeners.ports`,
  'it applies only inside a container': `PortConfig.targetPort ContainerSpec.hostname
    ContainerSpec.hosts Succession.listeningPorts Succession.declaredPorts`,
  'it needs a grant': 'ContainerSpec.pidHost ContainerSpec.ipcHost Device.pathOnHost',
  'it is checked against the table, and against the ports of other services':
    'EndpointSpec.ports PortConfig.publishedPort Service.ports',
  'checkRouterPorts keeps every service from it': 'RoutingSpec.httpPort RoutingSpec.httpsPort',
  'it names a secret of a user, and its use is checked against the table': `ContainerSpec.secrets
    BranchSettings.credentialsSecret BranchSettings.webhookSecret LoginSpec.passwordSecret`,
  'it is a copy of Cluster.dataPathPort': 'Network.dataPathPort',
  'it is claimed once it has a certificate': 'RouterStatus.approvedHosts',
}

function listNamingFields(): readonly string[] {
  const { files } = readTree(join(import.meta.dirname, '..', '..', '..', 'proto'))
  const messages = new Map(files.flatMap((file) => file.messages).map((each) => [each.name, each]))
  const stored = new Set(['StoreChange'])
  const found: string[] = []
  for (const message of stored)
    for (const field of messages.get(message)?.fields ?? [])
      for (const { name, type } of field.shape.kind === 'choice'
        ? field.shape.oneof.choices
        : [field]) {
        if (type.kind === 'message') stored.add(type.name)
        const words = name.replace(/[A-Z]/g, '_$&').toLowerCase()
        if (message !== 'StoreChange' && NAMING.test(words)) found.push(`${message}.${name}`)
      }
  return found
}

test('each stored field that names a host, port, path or secret is claimed or exempt', () => {
  const decided = [...Object.values(CLAIMED), ...Object.values(EXEMPT)].flatMap((fields) =>
    fields.split(/\s+/),
  )

  expect(listNamingFields().toSorted()).toEqual(decided.toSorted())
})
