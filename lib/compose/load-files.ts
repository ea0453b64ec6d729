/**
 * Merges several Compose files into one tree. Each file is parsed, its variables are interpolated,
 * and its `include` and `extends` keys are resolved. The result is then merged with the preceding
 * files.
 */

import type { Budget } from './budget.ts'
import { addDefaults, toLongForms } from './canonical.ts'
import { extendServices } from './extend.ts'
import { renameFormerKeys } from './former-keys.ts'
import { folderOf } from './host-path.ts'
import { addIncludes } from './include.ts'
import { interpolate } from './interpolate.ts'
import { applyMergeTags, mergeNodes } from './merge.ts'
import {
  entriesOf,
  findNode,
  type MapNode,
  type Node,
  newMap,
  refuseNode,
  withEntry,
} from './node.ts'
import { type LoadContext, newSubstitution, readDocuments } from './read-file.ts'
import { type Environment, resolveEnvironment } from './resolve-environment.ts'
import { resolvePaths } from './resolve-paths.ts'
import { PROJECT_SHAPE } from './schema.ts'
import { checkSelfContained } from './self-contained.ts'
import { removeDuplicates } from './unique.ts'
import { validateObjects } from './validate.ts'

export type Files = {
  readonly paths: readonly string[]
  /** The base folder for relative paths in the Compose files. */
  readonly folder: string
  readonly environment: Environment
  /** The chain of Compose files that included these files, outermost first. */
  readonly includedBy: readonly string[]
}

/**
 * Reads and merges Compose files. In the result, all values are in long form and all paths are
 * absolute.
 */
export function loadFiles(files: Files, loading: LoadContext): MapNode {
  let project: MapNode = newMap([], { file: files.paths[0] ?? '', line: 1 })
  for (const path of files.paths) project = addFile(project, path, files, loading)
  const complete = addDefaults(project, loading.budget)
  validateObjects(complete)
  // Check again that the Compose file uses no relative paths. The first check could not inspect
  // mounts written in short form. They have now been expanded to long form, which shows whether a
  // source is a relative path.
  if (loading.isSelfContained) checkSelfContained(complete, loading.stored)
  const absolute = resolvePaths(complete, { folder: files.folder, home: loading.home })
  return expectMap(resolveEnvironment(absolute, files.environment))
}

function addFile(before: MapNode, path: string, files: Files, loading: LoadContext): MapNode {
  let project = before
  for (const document of readDocuments(path, loading)) {
    const written = expectMap(interpolate(document, newSubstitution(files.environment, loading)))
    const file = expectMap(renameFormerKeys(written, loading.notices))
    if (loading.isSelfContained) checkSelfContained(file, loading.stored)
    const including = { ...files, includedBy: [...files.includedBy, path] }
    const whole = addIncludes(file, including, loading, (included) => loadFiles(included, loading))
    const extended = extendServices(whole, {
      path,
      folders: { folder: files.folder, home: loading.home },
      budget: loading.budget,
      loadServices: (base) => loadServices(base, files.environment, loading),
    })
    const merged = removeDuplicates(
      applyMergeTags(mergeDocument(project, extended, loading.budget)),
    )
    PROJECT_SHAPE.check(merged, [])
    project = expectMap(toCanonical(merged, loading.budget))
  }
  return project
}

/** Merges a document into the earlier ones. The steps after it visit the earlier ones again. */
function mergeDocument(earlier: Node | undefined, document: Node, budget: Budget): Node {
  const merged = mergeNodes(earlier, document)
  if (entriesOf(earlier).size > 0) budget.spendTree(merged)
  return merged
}

/**
 * Reads the base services for `extends` from another Compose file. A base service can be
 * incomplete, so it is validated only after it is merged with the service that extends it.
 */
function loadServices(
  path: string,
  environment: Environment,
  loading: LoadContext,
): Node | undefined {
  let project: Node | undefined
  for (const document of readDocuments(path, loading)) {
    const file = interpolate(document, newSubstitution(environment, loading))
    project = toCanonical(
      removeDuplicates(mergeDocument(project, file, loading.budget)),
      loading.budget,
    )
  }
  if (project === undefined) return undefined
  const services = newMap(
    [...entriesOf(project)].filter(([name]) => name === 'services'),
    project.place,
  )
  const folders = { folder: folderOf(path), home: loading.home }
  return findNode(resolvePaths(services, folders), 'services')
}

/**
 * Expands a Compose project's short forms, then removes duplicate entries. The order matters,
 * because duplicates can be detected only in long form. The `version` key is dropped, because
 * Docker ignores it.
 */
function toCanonical(project: Node, budget: Budget): Node {
  const long = removeDuplicates(toLongForms(project, budget))
  return long.kind === 'map' ? withEntry(long, 'version', undefined) : long
}

function expectMap(node: Node): MapNode {
  if (node.kind === 'map') return node
  throw refuseNode(node, [], 'the top level of a Compose file must be a mapping')
}
