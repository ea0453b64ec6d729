/**
 * Tests that somebody has decided who owns each host, port, path and secret in the stored objects
 * and in the requests of the declared API. It finds the fields by their names. A new one must enter
 * the table of claims, or get a reason here.
 */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { readTree } from '../../../proto/generate.ts'
import type { ProtoFile } from '../../../proto/proto-file.ts'
import type { Operation } from '../../../rules/api/operation.ts'
import { OPERATIONS } from '../../../rules/api/operations.ts'
import { count, list, mapOf, object, text } from '../../../rules/api/schema.ts'
import type { CLAIMS } from './table.ts'

const NAMING = /(^|_)(host|hostname|port|path|secret)s?(_(name|id)s?)?$/
const DESTINATION = ['PasswordSecret', 'CredentialsSecret']
const below = (...places: readonly string[]): string =>
  places.flatMap((place) => DESTINATION.map((name) => `${place}.Destination.${name}`)).join(' ')

/**
 * The fields from which the parts of the table are derived. Routes are stored as text. A field of
 * the API begins with the ID of its operation.
 */
const CLAIMED: Readonly<Partial<Record<keyof typeof CLAIMS, string>>> = {
  hosts: 'RoutingSpec.apiHost IssuedCertificate.hosts updateRouting.APIHost',
  ports: `Cluster.dataPathPort NodeDescription.imagePort PathKey.port EndpointSpec.ports
    PortConfig.publishedPort Service.ports`,
  secrets: `BackupDestination.passwordSecret BackupDestination.credentialsSecret
    ${below('updateBackupSchedule.Settings', 'setVolume.Backup', 'backupVolume.Settings')}
    ${below('restoreVolume')}`,
}

const EXEMPT: Readonly<Record<string, string>> = {
  'a node reports it, and it reserves nothing': `NodeDescription.hostname HostClone.hostname
    NodeDescription.closedPorts ClosedPort.publishedPort TaskStatus.hostPorts
    ContainerStatus.exposedPorts Activity.listeningPorts Activity.unansweredPorts Listeners.ports`,
  'it applies only inside a container': `PortConfig.targetPort ContainerSpec.hostname
    ContainerSpec.hosts Succession.listeningPorts Succession.declaredPorts Task.hostname Task.triesPorts
    Service.keptHostname`,
  'it needs a grant': 'ContainerSpec.pidHost ContainerSpec.ipcHost Device.pathOnHost',
  'checkRouterPorts keeps every service from it': `RoutingSpec.httpPort RoutingSpec.httpsPort
    updateRouting.HTTPPort updateRouting.HTTPSPort`,
  'it names a secret of a user, and its use is checked against the table': `ContainerSpec.secrets
    BranchSettings.credentialsSecret BranchSettings.webhookSecret LoginSpec.passwordSecret
    followBranch.CredentialsSecret followBranch.WebhookSecret putRegistryLogin.PasswordSecret
    deployStack.Secrets listVolumeBackups.passwordSecret listVolumeBackups.credentialsSecret`,
  'it is the value of a secret, and names nothing': `SignInClient.secret finishSignIn.Secret
    createToken.People.ClientSecret updateToken.People.ClientSecret`,
  'it only allows a copy, and names nothing': 'previewStackRevision.CopySecrets',
  'a client sends it back, and it changes nothing': 'deployStack.Registries.PasswordSecret',
  'it records where bind mounts have run, and those need a grant': 'FolderUse.paths',
  'it is a mark of a migration, and names nothing': 'Node.hadOpenPorts',
  'it is a copy of Cluster.dataPathPort': 'Network.dataPathPort',
  'it is claimed once it has a certificate': 'RouterStatus.approvedHosts',
  'it lies inside an object of the caller, and is not stored': `checkServicePort.port
    lookAtVolume.Path`,
}

const DECIDED = [...Object.values(CLAIMED), ...Object.values(EXEMPT)].flatMap((fields) =>
  fields.split(/\s+/),
)
const MESSAGES = readTree(join(import.meta.dirname, '..', '..', '..', 'proto')).files.flatMap(
  (file) => file.messages,
)

function isNaming(name: string): boolean {
  return NAMING.test(name.replace(/(?<=[a-z])(?=[A-Z])|(?<=.)(?=[A-Z][a-z])/g, '_').toLowerCase())
}

function listStoredFields(all: ProtoFile['messages']): readonly string[] {
  const messages = new Map(all.map((each) => [each.name, each]))
  const stored = new Set(['StoreChange'])
  const found: string[] = []
  for (const message of stored)
    for (const field of messages.get(message)?.fields ?? [])
      for (const { name, type } of field.shape.kind === 'choice'
        ? field.shape.oneof.choices
        : [field]) {
        if (type.kind === 'message') stored.add(type.name)
        if (message !== 'StoreChange' && isNaming(name)) found.push(`${message}.${name}`)
      }
  return found
}

/** Docker's objects in a request have no declared fields. They are found in their stored form. */
function listApiFields(operations: Readonly<Record<string, Operation>>): readonly string[] {
  const found = Object.entries(operations).flatMap(([key, { id, query, body }]) => {
    const entries = Object.fromEntries(
      key
        .split('/:')
        .slice(1)
        .map((each) => [each.split('/')[0], text]),
    )
    return [{ entries }, query, body].flatMap((schema) => walk(schema, id))
  })
  return [...new Set(found)]
}

/** Only an object's `entries` have names. Any other schema may wrap one in any of its members. */
function walk(schema: unknown, path: string): readonly string[] {
  if (typeof schema !== 'object' || schema === null) return []
  return Object.entries(schema).flatMap(([key, value]) =>
    key !== 'entries'
      ? walk(value, path)
      : Object.entries(value).flatMap(([name, field]) => [
          ...(isNaming(name) ? [`${path}.${name}`] : []),
          ...walk(field, `${path}.${name}`),
        ]),
  )
}

function listUndecided(fields: readonly string[]): readonly string[] {
  return fields.filter((field) => !DECIDED.includes(field))
}

test('each field that names a host, port, path or secret is claimed or exempt', () => {
  const fields = [...listStoredFields(MESSAGES), ...listApiFields(OPERATIONS)]

  expect(listUndecided(fields)).toEqual([])
  expect(fields.toSorted()).toEqual(DECIDED.toSorted())
})

test.each(['adminHost', 'debugPort', 'socketPath', 'signingSecretName'])(
  'a new stored field %s without a claim is found',
  (name) => {
    const planted = MESSAGES.map((message) => {
      const like = message.name === 'StackRoute' ? message.fields.slice(0, 1) : []
      return { ...message, fields: [...message.fields, ...like.map((each) => ({ ...each, name }))] }
    })

    expect(listUndecided(listStoredFields(planted))).toEqual([`StackRoute.${name}`])
  },
)

test('a new field of the API without a claim is found, wherever it is', () => {
  const body = object(
    {},
    { Peers: list(object({ TLSPort: count })), By: mapOf(object({ Secret: text })) },
  )
  const query = object({}, { path: text, follow: text })
  const planted = { id: 'plant', permission: '', summary: '', query, body }

  expect(listUndecided(listApiFields({ ...OPERATIONS, 'POST /plants/:host/x': planted }))).toEqual([
    'plant.host',
    'plant.path',
    'plant.Peers.TLSPort',
    'plant.By.Secret',
  ])
})
