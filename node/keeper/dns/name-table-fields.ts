/**
 * Parses the DNS resolver's name table (NameTable) from JSON. The JSON comes from the daemon or
 * from the keeper's saved copy.
 */
import type {
  DnsClient,
  Hostname,
  NamedPort,
  NameTable,
  NetworkNames,
  ServiceNames,
  TaskNames,
} from '../../../engine/network/dns/name-table.ts'
import type { Fields } from '../../../lib/json/json-fields.ts'

/**
 * Parses the table from which the DNS resolver answers queries about services and tasks. Throws
 * SwarmError `invalid-argument` if a field is invalid. The error names the field.
 */
export function readNameTable(fields: Fields): NameTable {
  return {
    networks: fields.objects('networks', readNetwork),
    askers: fields.objects('askers', readAsker),
  }
}

function readAsker(fields: Fields): DnsClient {
  return {
    address: fields.text('address'),
    networkIds: fields.texts('networkIds'),
    // `serviceId` and `stack` are optional, because name tables saved by older versions lack them.
    serviceId: fields.has('serviceId') ? fields.text('serviceId') : '',
    stack: fields.has('stack') ? fields.text('stack') : '',
    isInternal: fields.flag('isInternal'),
    nameServers: fields.texts('nameServers'),
    ...(fields.has('links') ? { links: fields.texts('links') } : {}),
  }
}

function readNetwork(fields: Fields): NetworkNames {
  return {
    id: fields.text('id'),
    name: fields.text('name'),
    subnets: fields.texts('subnets'),
    services: fields.objects('services', readService),
    tasks: fields.objects('tasks', readTask),
    ...(fields.has('hostnames') && { hostnames: fields.objects('hostnames', readHostname) }),
  }
}

function readHostname(fields: Fields): Hostname {
  return {
    name: fields.text('name'),
    stack: fields.text('stack'),
    addresses: fields.texts('addresses'),
  }
}

function readService(fields: Fields): ServiceNames {
  return {
    id: fields.text('id'),
    names: fields.texts('names'),
    stack: fields.has('stack') ? fields.text('stack') : '',
    virtualIps: fields.texts('virtualIps'),
    ports: fields.objects('ports', readPort),
  }
}

function readPort(fields: Fields): NamedPort {
  return {
    name: fields.text('name'),
    protocol: fields.choice('protocol', ['tcp', 'udp', 'sctp']),
    targetPort: fields.integer('targetPort'),
  }
}

function readTask(fields: Fields): TaskNames {
  return {
    names: fields.texts('names'),
    serviceId: fields.text('serviceId'),
    addresses: fields.texts('addresses'),
    isServing: fields.flag('isServing'),
    isStarted: fields.flag(fields.has('isStarted') ? 'isStarted' : 'isServing'),
  }
}
