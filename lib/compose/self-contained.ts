/**
 * Checks that a Compose file is self-contained. This is required if the file does not come from a
 * folder, for example when a browser sends it to a manager. Such a file must not refer to other
 * files or relative paths. Its only variables and env files are those that the stack stores.
 */
import { isAbsolute, joinPath } from './host-path.ts'
import { findNode, findText, isText, itemsOf, type Node, type Path, refuseNode } from './node.ts'
import { newPathTable } from './path-table.ts'
import type { StoredEnv } from './read-file.ts'

/** Returns why a value is refused, or undefined if it is allowed. */
type Check = (node: Node, stored: StoredEnv) => string | undefined

const NO_FILES = 'this text cannot refer to other files'
const NO_DATA = 'write the data in content, or create the object first and mark it as external'
const NO_SECRET = 'create the secret first, and mark it as external'
const NO_FOLDER = 'this text has no folder: write an absolute path'

const CHECKS = newPathTable<Check>({
  include: () => `${NO_FILES}: copy the services into it`,
  'configs.*.environment': (node, stored) => checkVariable(node, stored, NO_DATA),
  'configs.*.file': () => `${NO_FILES}: ${NO_DATA}`,
  'secrets.*.environment': (node, stored) => checkVariable(node, stored, NO_SECRET),
  'secrets.*.file': () => `${NO_FILES}: ${NO_SECRET}`,
  'services.*.build': () => `${NO_FILES}: build the image first, and name it in image`,
  'services.*.env_file': checkEnvFiles,
  'services.*.extends.file': () => `${NO_FILES}: copy the service into it`,
  'services.*.label_file': () => `${NO_FILES}: write the labels in labels`,
  'services.*.security_opt.*': (node) =>
    /^seccomp[=:](?!unconfined$)/.test(findText(node) ?? '')
      ? `${NO_FILES}: deploy a seccomp profile with "tsswarm stack deploy"`
      : undefined,
  'services.*.volumes.*': (mount) =>
    isText(findNode(mount, 'type'), 'bind') ? checkPath(findNode(mount, 'source')) : undefined,
  'volumes.*.driver_opts': (options) =>
    isText(findNode(options, 'o'), 'bind') ? checkPath(findNode(options, 'device')) : undefined,
})

/** The deepest level of nested Compose keys that is checked. No rule in `CHECKS` goes deeper. */
const DEPTH_MAX = 4

/**
 * Throws if the Compose file refers to another file, a relative path or the environment. The error
 * gives the line of the first offending value.
 */
export function checkSelfContained(node: Node, stored: StoredEnv, path: Path = []): void {
  const reason = CHECKS.find(path)?.(node, stored)
  if (reason !== undefined) throw refuseNode(node, path, reason)
  if (path.length === DEPTH_MAX || node.kind === 'value') return
  if (node.kind === 'map')
    for (const [name, entry] of node.entries) checkSelfContained(entry, stored, [...path, name])
  else
    for (const [index, item] of node.items.entries())
      checkSelfContained(item, stored, [...path, `[${index}]`])
}

function checkVariable(node: Node, stored: StoredEnv, advice: string): string | undefined {
  if (stored.get('/.env')?.has(findText(node) ?? '')) return undefined
  return `this text has no environment: store the variable with the stack, or ${advice}`
}

function checkEnvFiles(node: Node, stored: StoredEnv): string | undefined {
  const files = node.kind === 'list' ? itemsOf(node) : [node]
  const paths = files.map((file) => findText(findNode(file, 'path') ?? file) ?? '')
  if (paths.every((path) => stored.has(joinPath('/', path)))) return undefined
  return `${NO_FILES}: store its variables with the stack, or write them in environment`
}

function checkPath(node: Node | undefined): string | undefined {
  return isAbsolute(findText(node) ?? '/') ? undefined : NO_FOLDER
}
