/**
 * Adds the variables from `env_file` and the labels from `label_file` to a service. Variables and
 * labels set in the Compose file itself take precedence.
 */

import { parseDotenv, parseRawVariables } from './dotenv.ts'
import { mapOrRefuse } from './faults/refusal-list.ts'
import { showPath } from './host-path.ts'
import {
  findNode,
  findText,
  itemsOf,
  type Json,
  type JsonObject,
  type Node,
  type Path,
  refuseNode,
} from './node.ts'
import { type LoadContext, listOverridden, readText, withStored } from './read-file.ts'
import type { Environment } from './resolve-environment.ts'

export type ServiceSource = {
  readonly path: Path
  readonly node: Node
  readonly environment: Environment
}

export function addServiceFiles(
  service: JsonObject,
  source: ServiceSource,
  loading: LoadContext,
): JsonObject {
  const variables = readVariableFiles(service, source, loading)
  const labels = readLabelFiles(source, loading)
  return {
    ...service,
    ...mergeInto('environment', variables, service['environment']),
    ...mergeInto('labels', labels, service['labels']),
  }
}

function mergeInto(key: string, found: Environment, own: Json | undefined): JsonObject {
  if (found.size === 0) return {}
  return { [key]: { ...Object.fromEntries(found), ...(own as JsonObject | undefined) } }
}

function readVariableFiles(
  service: JsonObject,
  { path: servicePath, node, environment }: ServiceSource,
  loading: LoadContext,
): Environment {
  const own = (service['environment'] ?? {}) as JsonObject
  const found = new Map<string, string>()
  const allStored = new Map<string, string>()
  mapOrRefuse(itemsOf(findNode(node, 'env_file')), (file, index) => {
    const path = findText(findNode(file, 'path')) ?? ''
    const place = [...servicePath, 'env_file', `[${index}]`]
    const required = findNode(file, 'required')
    const isOptional = required?.kind === 'value' && required.text === 'false'
    const stored = loading.stored.get(path)
    const isMissing = loading.read(path) === undefined
    if (isMissing && stored === undefined) {
      if (isOptional) return
      const hint = 'create it, or store its variables with "tsswarm stack env update"'
      throw refuseNode(
        file,
        place,
        `there is no file ${showPath(path, loading.shownFrom)}: ${hint}`,
      )
    }
    const format = findText(findNode(file, 'format')) ?? ''
    if (format !== '' && format !== 'raw' && format !== '.env')
      throw refuseNode(file, place, `unknown format "${format}": leave it out, or write raw`)
    const parse = format === 'raw' ? parseRawVariables : parseDotenv
    const variables = parse(isMissing ? '' : readText(path, loading), {
      file: showPath(path, loading.shownFrom),
      lookup: (name) => {
        const value = own[name]
        return (
          environment.get(name) ??
          stored?.get(name) ??
          (typeof value === 'string' ? value : undefined)
        )
      },
      earlier: found,
      budget: loading.budget,
    })
    for (const [name, value] of withStored(variables, stored, loading)) found.set(name, value)
    for (const [name, value] of stored ?? []) allStored.set(name, value)
  })
  const lost = listOverridden(allStored, found)
  if (lost !== '') loading.notices.add(`a later env file overrides stored variables: ${lost}`)
  return found
}

function readLabelFiles({ path: service, node }: ServiceSource, loading: LoadContext): Environment {
  const found = new Map<string, string>()
  for (const [index, file] of itemsOf(findNode(node, 'label_file')).entries()) {
    const path = findText(file) ?? ''
    const shown = showPath(path, loading.shownFrom)
    if (loading.read(path) === undefined)
      throw refuseNode(file, [...service, 'label_file', `[${index}]`], `there is no file ${shown}`)
    const labels = parseDotenv(readText(path, loading), {
      file: shown,
      lookup: () => undefined,
      earlier: found,
      budget: loading.budget,
    })
    for (const [name, value] of labels) found.set(name, value)
  }
  return found
}
