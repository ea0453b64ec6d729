/**
 * A TableSet holds one table per kind of object, such as services and tasks. The store keeps its
 * state in a TableSet. Read-only copies of that state and the leader's uncommitted state
 * (`working-view.ts`) also use one. This file creates and copies such sets.
 */
import { SCHEMA } from './schema.ts'
import { Table } from './table.ts'
import type { TableName, TableViews, View } from './view.ts'

export type TableSet = { readonly [K in TableName]: Table<K> }

export function newTableSet(): TableSet {
  return {
    clusters: new Table(SCHEMA.clusters),
    nodes: new Table(SCHEMA.nodes),
    services: new Table(SCHEMA.services),
    tasks: new Table(SCHEMA.tasks),
    secrets: new Table(SCHEMA.secrets),
    configs: new Table(SCHEMA.configs),
    networks: new Table(SCHEMA.networks),
    stacks: new Table(SCHEMA.stacks),
    branches: new Table(SCHEMA.branches),
    tokens: new Table(SCHEMA.tokens),
    roles: new Table(SCHEMA.roles),
    apiCas: new Table(SCHEMA.apiCas),
    destinations: new Table(SCHEMA.destinations),
    reports: new Table(SCHEMA.reports),
    logins: new Table(SCHEMA.logins),
    volumes: new Table(SCHEMA.volumes),
    routings: new Table(SCHEMA.routings),
    certificates: new Table(SCHEMA.certificates),
  }
}

/** Returns independent copies of all tables, in constant time. */
export function forkTableSet(tables: TableSet): TableSet {
  return {
    clusters: tables.clusters.fork(),
    nodes: tables.nodes.fork(),
    services: tables.services.fork(),
    tasks: tables.tasks.fork(),
    secrets: tables.secrets.fork(),
    configs: tables.configs.fork(),
    networks: tables.networks.fork(),
    stacks: tables.stacks.fork(),
    branches: tables.branches.fork(),
    tokens: tables.tokens.fork(),
    roles: tables.roles.fork(),
    apiCas: tables.apiCas.fork(),
    destinations: tables.destinations.fork(),
    reports: tables.reports.fork(),
    logins: tables.logins.fork(),
    volumes: tables.volumes.fork(),
    routings: tables.routings.fork(),
    certificates: tables.certificates.fork(),
  }
}

/** Returns a read-only copy of the tables, labeled with the given log index and cluster time. */
export function viewOf(tables: TableSet, index: number, timeMs: number): View {
  return Object.freeze({
    index,
    timeMs,
    clusters: tables.clusters.freeze(),
    nodes: tables.nodes.freeze(),
    services: tables.services.freeze(),
    tasks: tables.tasks.freeze(),
    secrets: tables.secrets.freeze(),
    configs: tables.configs.freeze(),
    networks: tables.networks.freeze(),
    stacks: tables.stacks.freeze(),
    branches: tables.branches.freeze(),
    tokens: tables.tokens.freeze(),
    roles: tables.roles.freeze(),
    apiCas: tables.apiCas.freeze(),
    destinations: tables.destinations.freeze(),
    reports: tables.reports.freeze(),
    logins: tables.logins.freeze(),
    volumes: tables.volumes.freeze(),
    routings: tables.routings.freeze(),
    certificates: tables.certificates.freeze(),
  })
}

/**
 * Returns the tables behind a view (the cluster state as of one log entry). The caller must not
 * modify them.
 */
export function tablesOf(view: View): TableSet {
  return {
    clusters: tableOf(view, 'clusters'),
    nodes: tableOf(view, 'nodes'),
    services: tableOf(view, 'services'),
    tasks: tableOf(view, 'tasks'),
    secrets: tableOf(view, 'secrets'),
    configs: tableOf(view, 'configs'),
    networks: tableOf(view, 'networks'),
    stacks: tableOf(view, 'stacks'),
    branches: tableOf(view, 'branches'),
    tokens: tableOf(view, 'tokens'),
    roles: tableOf(view, 'roles'),
    apiCas: tableOf(view, 'apiCas'),
    destinations: tableOf(view, 'destinations'),
    reports: tableOf(view, 'reports'),
    logins: tableOf(view, 'logins'),
    volumes: tableOf(view, 'volumes'),
    routings: tableOf(view, 'routings'),
    certificates: tableOf(view, 'certificates'),
  }
}

function tableOf<K extends TableName>(view: TableViews, name: K): Table<K> {
  const table: unknown = view[name]
  if (table instanceof Table) return table
  // Here the view belongs to a restricted API client and hides some objects. The caller needs a
  // real Table, so copy the visible ones.
  const copy = new Table<K>(SCHEMA[name])
  for (const object of view[name].list()) copy.create(object)
  return copy
}
