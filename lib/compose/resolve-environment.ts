/**
 * Looks up the environment variables that a Compose file names without a value, and fills in the
 * values. Such names appear in two places: a service's `environment: [NAME]` list, and the
 * `environment` key of a secret or config.
 */
import { findNode, findText, isNull, type Node, newValue, withEntry } from './node.ts'

export type Environment = ReadonlyMap<string, string>

/**
 * The name of the field that holds a secret's or config's value if that value comes from an
 * environment variable. The field is never printed. As in Docker Compose, a Compose file can also
 * set the field directly.
 */
export const VALUE_KEY = 'x-#value'

export function resolveEnvironment(project: Node, environment: Environment): Node {
  const services = mapEntries(findNode(project, 'services'), (service) => {
    const variables = findNode(service, 'environment')
    if (service.kind !== 'map' || variables?.kind !== 'list') return service
    return withEntry(service, 'environment', addValues(variables, environment))
  })
  const resolveFile = (file: Node): Node => {
    const name = findText(findNode(file, 'environment'))
    const value = name === undefined ? undefined : environment.get(name)
    if (file.kind !== 'map' || value === undefined || file.entries.has(VALUE_KEY)) return file
    return withEntry(file, VALUE_KEY, newValue(value, file.place))
  }
  const changed = {
    services,
    secrets: mapEntries(findNode(project, 'secrets'), resolveFile),
    configs: mapEntries(findNode(project, 'configs'), resolveFile),
  }
  if (project.kind !== 'map') return project
  let resolved = project
  for (const [name, node] of Object.entries(changed))
    if (node !== undefined) resolved = withEntry(resolved, name, node)
  return resolved
}

/**
 * Applies `change` to each entry of a map in the Compose file, and returns the new map. If `node`
 * is not a map, it is returned unchanged.
 */
export function mapEntries(
  node: Node | undefined,
  change: (entry: Node, name: string) => Node,
): Node | undefined {
  if (node?.kind !== 'map') return node
  const entries = [...node.entries].map(([name, entry]) => [name, change(entry, name)] as const)
  return { ...node, entries: new Map(entries) }
}

/**
 * Fills in the values of variables that the Compose file lists only by name. The values come from
 * the environment.
 */
export function addValues(variables: Node, environment: Environment): Node {
  if (variables.kind === 'map')
    return (
      mapEntries(variables, (value, name) => {
        const found = isNull(value) ? environment.get(name) : undefined
        return found === undefined ? value : newValue(found, value.place)
      }) ?? variables
    )
  if (variables.kind === 'value') return variables
  const items = variables.items.map((item) => {
    const value = environment.get(findText(item) ?? '')
    return value === undefined ? item : newValue(`${findText(item)}=${value}`, item.place)
  })
  return { ...variables, items }
}
