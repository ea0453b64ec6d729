/** Compiles `--format` templates. Errors in a template are usage errors. */
import { SwarmError } from '../../lib/errors.ts'
import {
  compileTemplate as compile,
  type Template,
  type TemplateOptions,
} from '../../lib/template/template.ts'
import { usageError } from '../usage-error.ts'

export type { TemplateObject, TemplateValue } from '../../lib/template/template.ts'

export function compileTemplate(source: string, options: TemplateOptions): Template {
  const template = orUsageError(() => compile(source, options))
  return (value) => orUsageError(() => template(value))
}

function orUsageError<T>(work: () => T): T {
  try {
    return work()
  } catch (error) {
    throw error instanceof SwarmError ? usageError(error.message) : error
  }
}
