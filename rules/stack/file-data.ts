/** Reads the data of a Compose project's secrets and configs. */
import { findNode, findText } from '../../lib/compose/node.ts'
import { VALUE_KEY } from '../../lib/compose/resolve-environment.ts'
import { type Json, textAt } from '../../lib/json/json.ts'
import type { StackContext } from './mapping.ts'

/**
 * Returns the data of a secret or config. It comes from a file, an environment variable, or the
 * Compose file itself.
 */
export function readData(
  path: readonly string[],
  object: Json,
  { project, read }: StackContext,
): Uint8Array {
  const file = textAt(object, 'file')
  if (file !== '') {
    const bytes = read(file)
    if (bytes === undefined) throw project.refuse([...path, 'file'], `there is no file ${file}`)
    return bytes
  }
  const variable = textAt(object, 'environment')
  if (variable === '') return Buffer.from(textAt(object, 'content'))
  const value = findText(findNode(project.source, ...path, VALUE_KEY))
  if (value === undefined)
    throw project.refuse([...path, 'environment'], `the variable ${variable} is not set`)
  return Buffer.from(value)
}
